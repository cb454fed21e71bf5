/** Decides whether a node reports the condition `mesh`. */
import { type MeshPhase, sendsInMesh } from "../../../model/mesh.ts";
import type { NodeCondition } from "../../../model/node.ts";
import type { MeshPeer } from "../../../wire/mesh.ts";
import { conditionOnsetMs, setupRetryMs } from "./limits.ts";

const namedPeersMax = 3;
export const ignoredPingsText =
  'it ignores the pings with which other nodes find their paths; run "sysctl -w net.ipv4.icmp_echo_ignore_all=0" on it, and correct /etc/sysctl.d';

export interface MeshHealth {
  readonly phase: MeshPhase;
  readonly problem: string | null;
  readonly ignoresPings: boolean;
  readonly isRelay: boolean;
  readonly reachedCount: number;
  readonly unreachable: readonly MeshPeer[];
}

export type MeshFinding = NodeCondition & { readonly kind: "mesh"; readonly onsetMs: number };

export function assessMesh(health: MeshHealth): MeshFinding | null {
  const { phase, problem, isRelay, reachedCount } = health;
  const isUsed = sendsInMesh(phase);
  if (problem !== null)
    return {
      kind: "mesh",
      effect: isUsed ? "block" : "warn",
      message: problem,
      onsetMs: setupRetryMs,
    };
  if (health.ignoresPings)
    return {
      kind: "mesh",
      effect: isUsed ? "avoid" : "warn",
      message: ignoredPingsText,
      onsetMs: 0,
    };
  const names = health.unreachable.flatMap(({ name, isReady }) => (isReady ? name : [])).sort();
  if (names.length === 0) return null;
  const more = names.length > namedPeersMax ? ` and ${names.length - namedPeersMax} more` : "";
  // A manager that reaches no node may be the only healthy one.
  const isIsolated = isUsed && reachedCount === 0 && !isRelay;
  return {
    kind: "mesh",
    effect: isIsolated ? "avoid" : "warn",
    message: `it has no path to ${names.slice(0, namedPeersMax).join(", ")}${more}`,
    // A node that is cut off reports that first, so that its peers stay quiet.
    onsetMs: isIsolated ? conditionOnsetMs : 2 * conditionOnsetMs,
  };
}
