/** The changes that admins make to reboots, and the status that they read. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { tableDefinitions } from "../../../store/definitions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import type { Reboot } from "../model/reboots.ts";
import type { RebootJson, RebootStatusJson } from "../model/status.ts";
import { isWindowOpen, parseRebootWindow } from "../model/window.ts";
import { getHostname, getRebootState, listNodesToReboot, writeRebootState } from "./lookup.ts";
import { findRefusal, findRisk } from "./obstacles.ts";
import type { SwarmProbes } from "./probes.ts";
import { createReboot } from "./reboot.ts";

/** Throws if the node cannot be rebooted now. `beginReboot` stores the result. */
export function* planReboot(
  view: View,
  reference: string,
  probes: SwarmProbes,
  request: Pick<Reboot, "id" | "isForced" | "startedAt">,
): Steps<Reboot> {
  const node = lookUp(view, "nodes", reference);
  requireRebootable(view, node);
  const risk = request.isForced ? null : yield* findRisk(view, node, probes);
  if (risk === null) return yield* createReboot(view, node, probes, request);
  throw refuse(node, `${risk}. To reboot it regardless, add --force`);
}

export function beginReboot(view: View, reboot: Reboot): ActionGroup {
  requireRebootable(view, lookUp(view, "nodes", reboot.nodeId));
  return [writeRebootState(view, { current: reboot })];
}

/** Releases the lock. It cannot recall an order that the node has received. */
export function abortReboot(view: View): { readonly group: ActionGroup; readonly reboot: Reboot } {
  const { current } = getRebootState(view);
  if (current === null) throw failure("not-found", "no reboot is in progress or has failed");
  return { group: [writeRebootState(view, { current: null })], reboot: current };
}

/** An empty text or `off` removes the window. */
export function setRebootWindow(
  view: View,
  text: string,
): { readonly group: ActionGroup; readonly warnings: readonly string[] } {
  requireSupport(view);
  if (text === "" || text === "off") {
    return { group: [writeRebootState(view, { window: null, pending: [] })], warnings: [] };
  }
  parseRebootWindow(text);
  return { group: [writeRebootState(view, { window: text })], warnings: listWarnings(view) };
}

export function describeReboots(view: View, now: InstantMs): RebootStatusJson {
  const { window, current, pending, lastCompletedId } = getRebootState(view);
  const isOpen = window !== null && isWindowOpen(parseRebootWindow(window), now);
  const obstacles = new Map(pending.map(({ nodeId, obstacle }) => [nodeId, obstacle]));
  const describeWait = ({ id }: Node): string => {
    if (window === null) return "no reboot window is set";
    const obstacle = obstacles.get(id) ?? null;
    if (isOpen) return obstacle ?? "its turn has not come";
    return `the window is closed${obstacle === null ? "" : `; in the last one, ${obstacle}`}`;
  };
  return {
    Window: window ?? "",
    WindowIsOpen: isOpen,
    Current: current && describeReboot(current),
    Pending: listNodesToReboot(view, null)
      .filter(({ id }) => id !== current?.nodeId)
      .map((node) => ({
        NodeID: node.id,
        Hostname: getHostname(node),
        Reason: describeWait(node),
      })),
    LastCompletedID: lastCompletedId ?? "",
  };
}

export function describeReboot(reboot: Reboot): RebootJson {
  const activeState = reboot.returnedAt === null ? "rebooting" : "recovering";
  return {
    ID: reboot.id,
    NodeID: reboot.nodeId,
    Hostname: reboot.hostname,
    State: reboot.failure === null ? activeState : "failed",
    StartedAt: new Date(reboot.startedAt).toISOString(),
    Error: reboot.failure ?? "",
  };
}

/** Names the nodes that the window will never reboot. */
function listWarnings(view: View): readonly string[] {
  const [cluster] = view.table("clusters").all();
  const warnings: string[] = [];
  if (cluster?.spec.autoLockManagers === true) {
    warnings.push("The window reboots no manager while autolock is on.");
  } else if ([...view.table("nodes").by("manager", "yes")].length < 3) {
    warnings.push("The window reboots no manager while the swarm has fewer than three.");
  }
  const unable = [...view.table("nodes").all()].filter(
    ({ description }) => description?.boot === undefined || description.boot.problem !== undefined,
  );
  const [first] = unable;
  if (first === undefined) return warnings;
  const others = unable.length > 1 ? ` ${unable.length - 1} more cannot be rebooted either.` : "";
  const cause = first.description?.boot?.problem ?? "it runs an earlier release";
  return [...warnings, `Node ${getHostname(first)} cannot be rebooted: ${cause}.${others}`];
}

function requireSupport(view: View): void {
  requireLevel(view, featureLevels.operations, tableDefinitions.reboots.feature);
}

function requireRebootable(view: View, node: Node): void {
  requireSupport(view);
  const refusal = findRefusal(view, node);
  if (refusal !== null) throw refuse(node, refusal);
}

function refuse(node: Node, reason: string): Error {
  return failure("conflict", `cannot reboot node ${getHostname(node)}: ${reason}`);
}
