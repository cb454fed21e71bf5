/** Explains whether one service may connect to another, for `shoal network reach`. */
import type { Reachability } from "../../../backend/networks.ts";
import { isClusterNetwork } from "../../../model/endpoint.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { formatPolicyPort, type PolicyPort } from "../model/allow-from.ts";
import {
  type Access,
  decideAccess,
  hasStackPolicy,
  isRestricted,
  readPolicyLabels,
  toPolicyTarget,
} from "../model/network-policy.ts";
import { findOutdatedNode } from "./tasks.ts";

export interface ReachQuery {
  readonly source: Service;
  readonly target: Service;
  /** Null means any port. */
  readonly port: PolicyPort | null;
}

/**
 * `view` must contain all networks. A network for which `isVisible` returns false is identified by
 * its ID, which the specs of both services contain.
 */
export function explainReach(
  view: View,
  query: ReachQuery,
  isVisible: (networkId: string) => boolean = () => true,
): Reachability {
  const { source, target } = query;
  const client = { serviceName: source.spec.name, ...readPolicyLabels(source.spec.labels) };
  const policy = toPolicyTarget(target.spec.name, readPolicyLabels(target.spec.labels));
  const sourceNetworkIds = new Set(source.spec.task.networks.map((item) => item.target));
  const shared = target.spec.task.networks
    .filter((item) => isClusterNetwork(item) && sourceNetworkIds.has(item.target))
    .flatMap((item) => view.table("networks").get(item.target) ?? []);
  const networks = shared.map((network) => {
    const isStackNetwork = hasStackPolicy(network);
    const access = decideAccess(client, policy, isStackNetwork);
    return {
      network: isVisible(network.id) ? network.spec.name : network.id,
      ...describeAccess(access, query, { isStackNetwork, hasLabel: policy.rules !== null }),
    };
  });
  const outdatedNode = isRestricted(policy, shared.some(hasStackPolicy))
    ? findOutdatedNode(view, target.id)
    : undefined;
  const warnings = listPublishedPortWarnings(query);
  if (outdatedNode !== undefined) {
    warnings.push(
      `node ${outdatedNode.description?.hostname} runs an earlier release and does not enforce the policy of ${target.spec.name}; upgrade or drain it`,
    );
  }
  const isAllowed = networks.some((network) => network.isAllowed);
  return { isAllowed, networks, warnings };
}

function describeAccess(
  access: Access,
  { source, target, port }: ReachQuery,
  { isStackNetwork, hasLabel }: { readonly isStackNetwork: boolean; readonly hasLabel: boolean },
): { readonly isAllowed: boolean; readonly reason: string } {
  const name = target.spec.name;
  if (access.kind !== "rules") {
    const reasons = {
      unrestricted: `no policy applies to ${name}`,
      "same-service": "the tasks of a service can always reach each other",
      "same-stack": "the network has shoal.policy=stack, and both services are in the same stack",
    };
    return { isAllowed: true, reason: reasons[access.kind] };
  }
  const entries = access.rules
    .filter((rule) => port === null || rule.port === null || isSamePort(rule.port, port))
    .map((rule) => (rule.port ? `${rule.source}:${formatPolicyPort(rule.port)}` : rule.source));
  if (entries.length > 0) {
    const reason = `the label shoal.allow-from of ${name} lists ${entries.join(", ")}`;
    return { isAllowed: true, reason };
  }
  const portText = port === null ? "" : ` for port ${formatPolicyPort(port)}`;
  const labelReason = hasLabel
    ? `the label shoal.allow-from of ${name} does not list ${source.spec.name}${portText}`
    : `${name} has no label shoal.allow-from`;
  const stackReason = "the network has shoal.policy=stack, the services are not in the same stack";
  return {
    isAllowed: false,
    reason: isStackNetwork ? `${stackReason}, and ${labelReason}` : labelReason,
  };
}

function listPublishedPortWarnings({ target, port }: ReachQuery): string[] {
  return (target.endpoint?.ports ?? [])
    .map(({ protocol, target: number }) => ({ protocol, port: number }))
    .filter((published) => port === null || isSamePort(published, port))
    .map(
      (published) =>
        `${target.spec.name} publishes port ${formatPolicyPort(published)}, which every client can reach through a node's address`,
    );
}

function isSamePort(a: PolicyPort, b: PolicyPort): boolean {
  return a.port === b.port && a.protocol === b.protocol;
}
