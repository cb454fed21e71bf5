/**
 * Decides which services may connect to a service. The nodes' packet filters and
 * `shoal network reach` are both derived from `decideAccess`.
 */

import { labelText, readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { getStack } from "../../access/model/user.ts";
import { type AllowRule, allowFromRules, type PolicyPort } from "./allow-from.ts";

/** The labels of a service that network policy depends on. */
export interface PolicyLabels {
  readonly stack?: string;
  /** The value of `shoal.allow-from`. */
  readonly allowFrom?: string;
}
export interface PolicyClient {
  readonly serviceName: string;
  readonly stack?: string | undefined;
}
export interface PolicyTarget extends PolicyClient {
  /** The entries of `shoal.allow-from` by source, or null if the service does not have the label. */
  readonly rules: ReadonlyMap<string, readonly AllowRule[]> | null;
}
export type Access =
  /** Every port is allowed. */
  | { readonly kind: "unrestricted" | "same-service" | "same-stack" }
  /** Only these entries of the label apply. If there are none, the client is refused. */
  | { readonly kind: "rules"; readonly rules: readonly AllowRule[] };

export function readPolicyLabels(labels: Labels): PolicyLabels {
  const stack = getStack(labels);
  const allowFrom = labelText(shoalLabels.allowFrom, labels);
  return { ...(stack && { stack }), ...(allowFrom !== undefined && { allowFrom }) };
}

export function hasAllowFrom(serviceLabels: Labels): boolean {
  return labelText(shoalLabels.allowFrom, serviceLabels) !== undefined;
}

/** Returns true if the network has the label `shoal.policy=stack`. */
export function hasStackPolicy(network: { readonly spec: { readonly labels: Labels } }): boolean {
  return readLabel(shoalLabels.policy, network.spec.labels) === "stack";
}

/** An invalid label, which an earlier release may have stored, allows no other service. */
export function toPolicyTarget(serviceName: string, labels: PolicyLabels): PolicyTarget {
  const { allowFrom, stack } = labels;
  if (allowFrom === undefined) return { serviceName, stack, rules: null };
  const rules = new Map<string, AllowRule[]>();
  for (const rule of allowFromRules.parse(allowFrom) ?? []) {
    const existing = rules.get(rule.source);
    if (existing === undefined) rules.set(rule.source, [rule]);
    else existing.push(rule);
  }
  return { serviceName, stack, rules };
}

/** Returns true if the target refuses some clients on a network. */
export function isRestricted(target: PolicyTarget, isStackNetwork: boolean): boolean {
  return isStackNetwork || target.rules !== null;
}

/** Returns the access that a client has to the target on a network that both are attached to. */
export function decideAccess(
  client: PolicyClient,
  target: PolicyTarget,
  isStackNetwork: boolean,
): Access {
  if (!isRestricted(target, isStackNetwork)) return { kind: "unrestricted" };
  if (client.serviceName === target.serviceName) return { kind: "same-service" };
  if (isStackNetwork && client.stack !== undefined && client.stack === target.stack) {
    return { kind: "same-stack" };
  }
  // Only an admin can create a service without a stack label, so its name can be trusted.
  const stack = client.stack ?? /^([^_]+)_/.exec(client.serviceName)?.[1];
  const sources = [client.serviceName, ...(stack === undefined ? [] : [`${stack}_*`])];
  // As in `depends_on`, a service of the target's own stack can be named without the stack's prefix.
  const prefix = `${target.stack}_`;
  if (client.stack === target.stack && target.stack && client.serviceName.startsWith(prefix)) {
    sources.push(client.serviceName.slice(prefix.length));
  }
  return { kind: "rules", rules: sources.flatMap((source) => target.rules?.get(source) ?? []) };
}

/** Returns the ports that the access allows, or null if it allows all protocols and ports. */
export function listAllowedPorts(access: Access): readonly PolicyPort[] | null {
  if (access.kind !== "rules") return null;
  const ports = access.rules.map(({ port }) => port);
  return ports.every((port) => port !== null) ? ports : null;
}
