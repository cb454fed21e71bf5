/** Decides when the mesh may enter its next phase, and says what it waits for. */
import { findCluster } from "../../../manager/common/lookup.ts";
import { featureLevels, isBelowLevel } from "../../../model/feature-level.ts";
import { type MeshPhase, meshPhases } from "../../../model/mesh.ts";
import type { Node } from "../../../model/node.ts";
import { conditionsOf } from "../../../model/node-conditions.ts";
import type { View } from "../../../store/types.ts";
import { isMeshRequested } from "../model/settings.ts";
import type { MeshStatusJson } from "../model/status.ts";

const reasonsMax = 10;

export interface MeshProgress {
  readonly isRequested: boolean;
  readonly phase: MeshPhase | null;
  /** The phase that follows once no node lags. It equals `phase` at the end. */
  readonly next: MeshPhase | null;
  readonly lagging: readonly Node[];
}

export function findProgress(view: View): MeshProgress {
  const cluster = findCluster(view);
  const isRequested = isMeshRequested(cluster?.spec.labels ?? {});
  const phase = cluster?.meshPhase ?? null;
  const next = meshPhases[Math.min(rank(phase) + (isRequested ? 1 : -1), rank("on"))] ?? null;
  const nodes = view.table("nodes");
  const isLagging = ({ description, state }: Node): boolean => {
    const applied = rank(description?.mesh?.phase ?? null);
    if (!isRequested) return applied > rank(phase) && (phase !== null || state === "ready");
    const lacksPaths =
      phase === "prepare" && (description?.mesh?.reachedCount ?? 0) < nodes.size - 1;
    return applied < rank(phase) || lacksPaths;
  };
  return { isRequested, phase, next, lagging: [...nodes.all()].filter(isLagging) };
}

export function describeMesh(view: View): MeshStatusJson {
  const { isRequested, phase, next, lagging } = findProgress(view);
  // A node that is absent or broken makes the others lag too.
  const broken = lagging.filter(
    ({ state, description }) => state !== "ready" || description?.mesh?.phase == null,
  );
  const cutOff = lagging.filter(({ description }) => description?.mesh?.reachedCount === 0);
  const named = ([broken, cutOff].find(({ length }) => length > 0) ?? lagging).slice(0, reasonsMax);
  const reasons = named.map((node) => explainLag(node, phase));
  return {
    Requested: isRequested,
    Phase: phase ?? "off",
    Waiting:
      reasons.length === 0 && next !== phase ? ["the leader begins the next phase"] : reasons,
  };
}

/** Returns the warning of `docker info` for a switch that has not finished. */
export function meshWarnings(view: View): readonly string[] {
  if (findCluster(view)?.meshPhase == null) return [];
  const { Requested, Phase, Waiting } = describeMesh(view);
  if (Requested && Phase === "on") {
    const outdated = [...view.table("nodes").all()].find(lacksMeshSupport);
    return outdated === undefined
      ? []
      : [`WARNING: The mesh lacks a node: ${explainLag(outdated, Phase)}.`];
  }
  const [goal, opposite] = Requested ? ["on", "off"] : ["off", "on"];
  return [
    `WARNING: The mesh is being switched ${goal}, and overlay networks accept unencrypted packets. It waits because ${Waiting[0]}.\n         To go back, run "shoal swarm update --mesh ${opposite}".`,
  ];
}

export function lacksMeshSupport(node: Node): boolean {
  return isBelowLevel(node, featureLevels.mesh);
}

export function nameOf(node: Node): string {
  return node.description?.hostname || node.id;
}

function explainLag(node: Node, phase: MeshPhase | null): string {
  const name = nameOf(node);
  if (node.state !== "ready") return `node ${name} is ${node.state}; start it or remove it`;
  if (lacksMeshSupport(node)) return `node ${name} runs an earlier release; upgrade it`;
  const condition = conditionsOf(node).find(({ kind }) => kind === "mesh");
  if (condition !== undefined) return `node ${name} reports: ${condition.message}`;
  return phase === "prepare" && node.description?.mesh?.phase === "prepare"
    ? `node ${name} is finding its paths`
    : `node ${name} is applying the change`;
}

/** The mesh is off at -1. */
function rank(phase: MeshPhase | null): number {
  return phase === null ? -1 : meshPhases.indexOf(phase);
}
