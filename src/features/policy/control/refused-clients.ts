/** Finds the clients that a network policy refuses although the service probably needs them. */

import { say } from "../../../lib/advice.ts";
import { findProxies, listRoutedPorts } from "../../../manager/common/proxies.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Network } from "../../../model/network.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { parsePolicyPort } from "../model/allow-from.ts";
import {
  decideAccess,
  hasAllowFrom,
  hasStackPolicy,
  listAllowedPorts,
  readPolicyLabels,
  toPolicyTarget,
} from "../model/network-policy.ts";
import { findOutdatedNode } from "./tasks.ts";

/** The maximum number of services that one message names. */
const namesMax = 5;

export interface RefusedProxy {
  readonly reason: string;
  readonly advice: string;
}

/** Returns why no Traefik service may connect to a port that the service's labels route to, or null. */
export function findRefusedProxy(view: View, spec: ServiceSpec): RefusedProxy | null {
  const proxies = findProxies(view, spec);
  const [proxy] = proxies;
  if (proxy === undefined) return null;
  const mayConnect = createAccessCheck(view, spec);
  const ports = listRoutedPorts(spec).flatMap((text) => parsePolicyPort(text)?.port ?? []);
  const refused = (ports.length === 0 ? [null] : ports).filter(
    (port) => !proxies.some((client) => mayConnect(client, port)),
  );
  if (refused.length === 0) return null;
  const entries = refused.map((port) => (port === null ? proxy.name : `${proxy.name}:${port}`));
  const stack = getStack(spec.labels);
  // A new label refuses all clients that it does not list.
  const advice = hasAllowFrom(spec.labels)
    ? `add ${entries.join(",")} to the label shoal.allow-from`
    : `set the label shoal.allow-from=${[...entries, ...(stack ? [`${stack}_*`] : [])].join(",")}`;
  return {
    reason: `the network policy refuses the connections of the proxy ${proxy.name}`,
    advice,
  };
}

/** Returns the other services of the stack that share a network with the service, by their access to it. */
export function surveyOwnStack(
  view: View,
  spec: ServiceSpec,
): { readonly allowed: readonly string[]; readonly refused: readonly string[] } {
  const mayConnect = createAccessCheck(view, spec);
  const [allowed, refused]: [string[], string[]] = [[], []];
  for (const { spec: client } of view.table("services").by("stack", getStack(spec.labels) ?? "")) {
    const verdict = client.name === spec.name ? null : mayConnect(client, null);
    if (verdict !== null) (verdict ? allowed : refused).push(client.name);
  }
  return { allowed: allowed.sort(), refused: refused.sort() };
}

/** Returns the warnings for writing `spec`. `after` has the other changes of the same deployment. */
export function policyWarnings(spec: ServiceSpec, before: View, after: View = before): string[] {
  const proxy = findRefusedProxy(after, spec);
  const warnings = proxy === null ? [] : [`${proxy.reason}; ${proxy.advice}`];
  if (!hasAllowFrom(spec.labels)) return warnings;
  const [current] = before.table("services").by("name", spec.name.toLowerCase());
  const node = current && findOutdatedNode(before, current.id, featureLevels.teams);
  if (node !== undefined && usesShortNames(after, spec)) {
    warnings.push(
      `node ${node.description?.hostname} runs an earlier release, which refuses clients that shoal.allow-from names without their stack; use their full names, or upgrade the node`,
    );
  }
  const earlier = current && surveyOwnStack(before, current.spec);
  const { allowed, refused } = surveyOwnStack(after, spec);
  // A label that lists some services of the stack refuses new ones on purpose.
  const [wasAllowed, wasRefused] = [new Set(earlier?.allowed), new Set(earlier?.refused)];
  const cut = refused.filter((name) =>
    allowed.length === 0 ? !wasRefused.has(name) : wasAllowed.has(name),
  );
  if (cut.length === 0) return warnings;
  return [
    ...warnings,
    `the label shoal.allow-from also refuses ${formatNames(cut)} of the same stack; to allow the whole stack, add ${getStack(spec.labels)}_* to the label`,
  ];
}

export function formatNames(names: readonly string[]): string {
  const rest = names.length - namesMax;
  return `${names.slice(0, namesMax).join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
}

function usesShortNames(view: View, { name, labels }: ServiceSpec): boolean {
  const policy = readPolicyLabels(labels);
  return [...(toPolicyTarget(name, policy).rules?.keys() ?? [])].some((source) => {
    const [service] = view.table("services").by("name", `${policy.stack}_${source}`.toLowerCase());
    return service !== undefined && getStack(service.spec.labels) === policy.stack;
  });
}

/** The check returns null for a client without a common network. A port of null means any TCP or UDP port. */
function createAccessCheck(view: View, spec: ServiceSpec) {
  const target = toPolicyTarget(spec.name, readPolicyLabels(spec.labels));
  const networks = listNetworks(view, spec);
  return (client: ServiceSpec, port: number | null): boolean | null => {
    const shared = listNetworks(view, client).filter(({ id }) =>
      networks.some((network) => network.id === id),
    );
    if (shared.length === 0) return null;
    const source = { serviceName: client.name, stack: getStack(client.labels) };
    return shared.some((network) => {
      const ports = listAllowedPorts(decideAccess(source, target, hasStackPolicy(network)));
      return (
        ports?.some((one) => port === null || (one.protocol === "tcp" && one.port === port)) ?? true
      );
    });
  };
}

function listNetworks(view: View, { task }: ServiceSpec): readonly Network[] {
  return task.networks.flatMap(({ target }) => view.table("networks").get(target) ?? []);
}

/** Running tasks are not healthy from a client's point of view if the network policy refuses it. */
export function withPolicy(verdict: Verdict, { service: { spec }, view }: VerdictContext): Verdict {
  if (verdict.state !== "healthy") return verdict;
  const proxy = findRefusedProxy(view, spec);
  if (proxy !== null) {
    const summary = say`${proxy.reason}, ${verdict.summary}`;
    return { state: "unreachable", summary, advice: `To allow them, ${proxy.advice}.` };
  }
  if (!hasAllowFrom(spec.labels)) return verdict;
  const { allowed, refused } = surveyOwnStack(view, spec);
  if (allowed.length > 0 || refused.length === 0) return verdict;
  const note = `shoal.allow-from refuses the rest of its stack (${formatNames(refused)})`;
  return { ...verdict, summary: say`${verdict.summary}; ${note}` };
}
