/** The token that binds a deployment to its plan. */

import { createHmac } from "node:crypto";
import type { Steps } from "../../../lib/steps.ts";
import { findLifetime } from "../../../manager/common/expiring-stacks.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import type { ExpiryRequest } from "../../expiry/model/lifetime.ts";
import { type DeploymentStep, findStackService } from "../control/deployment-steps.ts";
import { listStackRevisions } from "../control/stack-revisions.ts";

export const tokenLength = 32;

/**
 * Hashes the steps and the versions of the objects that they concern. The hash has a key, because
 * tokens appear in logs and would otherwise allow guessing the values of secrets.
 */
export function* computeToken(
  view: View,
  stack: string | null,
  steps: readonly DeploymentStep[],
  expires: ExpiryRequest = null,
): Steps<string> {
  const hash = createHmac("sha256", requireCluster(view).joinTokens.manager);
  const add = (value: unknown) =>
    hash.update(JSON.stringify(value, (key, item) => (key === "registryAuth" ? null : item)));
  const findRow = (table: "secrets" | "configs" | "networks", name: string) =>
    view.table(table).by("name", name.toLowerCase()).next().value;
  add([stack, listStackRevisions(view, stack ?? "").at(-1)?.number]);
  const lifetime = findLifetime(view, stack ?? undefined);
  if (expires !== null || lifetime !== undefined) add([expires, lifetime?.expiry?.periodMs]);
  for (const { id, specVersion } of view.table("services").by("stack", stack ?? "")) {
    add([id, specVersion]);
  }
  for (const step of steps) {
    // A warning can quote the error of a registry, which differs each time.
    add({ ...step, findings: undefined });
    if (step.kind === "service") {
      const { container, networks } = step.spec.task;
      add(findStackService(view, stack, step.name)?.specVersion ?? null);
      add(networks.map(({ target }) => findRow("networks", target)?.id));
      add(container.secrets.map(({ name }) => findRow("secrets", name)?.id));
      add(container.configs.map(({ name }) => findRow("configs", name)?.id));
    } else if (step.kind === "secret" || step.kind === "config") {
      add(findRow(`${step.kind}s`, step.name)?.meta.version ?? null);
    }
    yield;
  }
  return hash.digest("hex").slice(0, tokenLength);
}
