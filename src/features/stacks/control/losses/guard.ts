/** Keeps a deployment from causing a loss that its user has not accepted. */

import { withCode } from "../../../../lib/advice.ts";
import { failure } from "../../../../lib/errors.ts";
import { formatRoute } from "../../../../model/http-routes.ts";
import type { Service } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import { describeLoss, type LossJson } from "../../model/loss.ts";
import { findStackService } from "../deployment-steps.ts";
import type { RehearsedStep } from "../rehearsal.ts";
import { getTarget, holdsData, identify } from "./change.ts";
import { listAddresses, listBackups, listRestrictions } from "./protections.ts";

/** For the name of each service, what it has before or after the rehearsed deployment. */
export type KnownHoldings = ReadonlyMap<string, ReadonlySet<string>>;

export function requireAccepted(losses: readonly LossJson[], accepted: readonly string[]): void {
  const ids = new Set(accepted);
  const others = losses.filter(({ ID }) => !ids.has(ID)).map(describeLoss);
  if (others.length === 0) return;
  throw failure(
    "conflict",
    withCode(
      "unconfirmed-loss",
      `the change has a loss that was not accepted, so nothing was changed; repeat the command to review it: ${others.join("; ")}`,
    ),
  );
}

export function listKnownHoldings(
  views: readonly View[],
  steps: readonly RehearsedStep[],
): KnownHoldings {
  const services = steps.filter(({ step }) => step.kind.endsWith("service"));
  return new Map(
    services.map(({ step: { name }, id }) => {
      const versions = views.flatMap((view) => view.table("services").get(id) ?? []);
      return [name, new Set(versions.flatMap(listHoldings))];
    }),
  );
}

/** Throws if a service has gained something since the rehearsal that the deployment would take away. */
export function refuseNewHoldings(
  view: View,
  stack: string,
  known: KnownHoldings,
  names: Iterable<string> = known.keys(),
): void {
  for (const name of names) {
    const [service, holdings] = [findStackService(view, stack, name), known.get(name)];
    if (service === undefined || holdings === undefined) continue;
    if (listHoldings(service).every((holding) => holdings.has(holding))) continue;
    throw failure(
      "conflict",
      `service ${name} has just got a mount, a route, a restriction or backups that this deployment would remove; repeat the command to review that`,
    );
  }
}

function listHoldings(service: Service): readonly string[] {
  const { labels, task } = service.spec;
  return [
    ...task.container.mounts
      .filter(holdsData)
      .map((mount) => `${identify(service, mount)}:${getTarget(mount)}`),
    ...listAddresses(labels).map((address) => `route:${formatRoute(address)}`),
    ...listRestrictions(labels).map(({ key }) => key),
    ...[...listBackups(service)].map((backup) => `backup:${backup.join()}`),
  ];
}
