/**
 * Records in each down node's row how long the node has been down, and whether it is part of a mass
 * outage. The duration is measured on the monotonic clock, so setting the wall clock does not end
 * any wait. A new leader continues from the recorded duration, which can only lengthen a wait.
 */
import { after, type Clock, type InstantMs, monotonic } from "../lib/clock.ts";
import type { Node, NodeSilence } from "../model/node.ts";
import { updateRow } from "../store/actions.ts";
import type { ActionGroup, Change, View } from "../store/types.ts";
import { type Controller, type Decision, noChange } from "./common/controller.ts";
import { isSilent, stageDurationsMs, waitsDiffer } from "./silence-policy.ts";

/** Nodes that go down within this time of each other count as one outage. */
const outageWindowMs = 60_000;
/**
 * The minimum interval for recording the duration between two failover stages. The interval grows
 * to a quarter of the elapsed time.
 */
const checkpointMsMin = 30_000;
/** The maximum number of nodes that the `docker info` warning lists. */
const namedNodesMax = 10;
/** The controller has a single key, because a mass outage depends on all nodes. */
const controllerKey = "silence";

export function createSilenceController(wallClock: Clock): Controller {
  const clock = monotonic(wallClock);
  /** The monotonic time at which each node went down, as far as this leader can tell. */
  const downSince = new Map<string, number>();

  function elapsedMs(node: Node, now: InstantMs): number {
    // A leader of an earlier release records no duration.
    const recordedMs = node.silence?.elapsedMs ?? Math.max(0, now - node.meta.updatedAt);
    const since = downSince.get(node.id) ?? clock.now() - recordedMs;
    downSince.set(node.id, since);
    return Math.round(clock.now() - since);
  }

  return {
    name: "silence",
    keysAtStart() {
      downSince.clear();
      return [controllerKey];
    },
    keysForChange(change) {
      if (change.table === "nodes" && change.before !== null) {
        if (!isSameSilence(change.before, change.after)) downSince.delete(change.before.id);
      }
      return isRelevantChange(change) ? [controllerKey] : [];
    },
    reconcile(_key, view, now): Decision {
      const downNodes = listDownNodes(view);
      if (downNodes.length === 0) return noChange;
      const outage = findMassOutageNodes(downNodes, view, (node) => elapsedMs(node, now));
      const stages = stageDurationsMs(view);
      const groups: ActionGroup[] = [];
      let nextInMs = Number.POSITIVE_INFINITY;
      for (const node of downNodes) {
        const elapsed = elapsedMs(node, now);
        const dueMs = node.silence == null ? 0 : nextRecordMs(node.silence, stages);
        const wasMassOutage = node.silence?.isMassOutage === true;
        const isMassOutage = outage.has(node);
        if (elapsed < dueMs && isMassOutage === wasMassOutage) {
          nextInMs = Math.min(nextInMs, dueMs - elapsed);
          continue;
        }
        // When a mass outage ends, the waits of the nodes that are still down start over.
        const resetsElapsed = wasMassOutage && !isMassOutage;
        const silence = { ...node.silence, elapsedMs: resetsElapsed ? 0 : elapsed, isMassOutage };
        groups.push([updateRow("nodes", node, { silence })]);
      }
      return { groups, requeueAt: Number.isFinite(nextInMs) ? after(now, nextInMs) : null };
    },
  };
}

/** Returns the warning of `docker info` during a mass outage. */
export function massOutageWarnings(view: View): readonly string[] {
  const silent = listDownNodes(view).filter(({ silence }) => silence?.isMassOutage);
  if (silent.length === 0) return [];
  const names = silent.slice(0, namedNodesMax).map((node) => node.description?.hostname ?? node.id);
  if (silent.length > names.length) names.push(`and ${silent.length - names.length} more`);
  return [
    `WARNING: ${silent.length} of ${view.table("nodes").size} nodes fell silent together (${names.join(", ")}). ` +
      "None of their tasks is abandoned permanently: their containers resume when the nodes return, " +
      "and tasks wait for the nodes that have their volumes. Check the network. " +
      'If a node is lost, run "shoal node rm --force NODE".',
  ];
}

function listDownNodes(view: View): readonly Node[] {
  return [...view.table("nodes").by("unready", "yes")].filter(({ state }) => state === "down");
}

/**
 * Returns the nodes that went silent together, if there are at least two and they are more than a
 * third of the nodes.
 */
function findMassOutageNodes(
  downNodes: readonly Node[],
  view: View,
  elapsedMs: (node: Node) => number,
): ReadonlySet<Node> {
  // A drained node is out of service on purpose, and a node that failed long ago is not part of this outage.
  const isInService = ({ spec }: Node) => spec.availability !== "drain";
  const silentTogether = downNodes
    .filter(isInService)
    .filter(
      (node) =>
        isSilent(node) &&
        (node.silence?.isMassOutage === true || elapsedMs(node) <= outageWindowMs),
    );
  if (silentTogether.length < 2) return new Set();
  let upCount = 0;
  for (const node of view.table("nodes").all()) {
    if (node.state !== "down" && isInService(node)) upCount += 1;
    if (upCount >= 2 * silentTogether.length) return new Set();
  }
  return new Set(silentTogether);
}

function nextRecordMs({ elapsedMs }: NodeSilence, stages: readonly number[]): number {
  const checkpointMs = elapsedMs + Math.max(checkpointMsMin, Math.floor(elapsedMs / 4));
  return Math.min(checkpointMs, stages.find((stageMs) => stageMs > elapsedMs) ?? checkpointMs);
}

/** Returns false if the node's silence has ended or its duration was reset. */
function isSameSilence(before: Node, updated: Node | null): boolean {
  if (before.state !== "down" || updated?.state !== "down") return false;
  return before.silence?.isMassOutage !== true || updated.silence?.isMassOutage === true;
}

function isRelevantChange(change: Change): boolean {
  if (change.table === "nodes") {
    return change.after === null || [change.before?.state, change.after.state].includes("down");
  }
  if (change.table !== "services" && change.table !== "clusters") return false;
  return waitsDiffer(change.before?.spec.labels, change.after?.spec.labels);
}
