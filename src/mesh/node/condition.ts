/** Decides whether a node reports the condition `mesh`. */
import { type MeshPhase, sendsInMesh } from "../../model/mesh.ts";
import type { NodeCondition } from "../../model/node.ts";
import type { MeshPeer } from "../../wire/mesh.ts";
import { conditionOnsetMs, setupRetryMs } from "./limits.ts";

const namedPeersMax = 3;

export interface MeshHealth {
  readonly phase: MeshPhase;
  readonly problem: string | null;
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
