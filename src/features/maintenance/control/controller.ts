/** Follows the reboot in progress, and begins the next one while the window is open. */

import { after, type Clock, type InstantMs } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import {
  type Controller,
  type Decision,
  inSteps,
  noChange,
} from "../../../manager/common/controller.ts";
import { describeClockDoubt } from "../../../model/clock-doubt.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import { pendingRebootsMax, rebootIntervalMsMin, rebootOverdueMs } from "../model/limits.ts";
import { type PendingReboot, rebootStateId } from "../model/reboots.ts";
import { isWindowOpen, parseRebootWindow } from "../model/window.ts";
import { getRebootState, listNodesToReboot, writeRebootState } from "./lookup.ts";
import { findRefusal, findRisk } from "./obstacles.ts";
import type { SwarmProbes } from "./probes.ts";
import { advanceReboot, createReboot } from "./reboot.ts";

/** The interval between checks of the reboot in progress. */
const rebootPollMs = 2_000;
/** While the window is open, one waiting node is considered in this time, because that needs a rehearsal. */
const candidatePollMs = 15_000;
const windowPollMs = 30_000;

export function createRebootController(
  probes: SwarmProbes,
  clock: Pick<Clock, "findDoubt"> = {},
): Controller {
  /** The waiting nodes take turns, so that one that cannot be rebooted holds up no other. */
  let last: { readonly nodeId: string; readonly at: InstantMs } | null = null;

  function takeTurn(candidates: readonly Node[], now: InstantMs): Node | undefined {
    if (last !== null && Math.abs(now - last.at) < candidatePollMs) return undefined;
    const index = candidates.findIndex(({ id }) => id === last?.nodeId);
    const node = candidates[(index + 1) % candidates.length];
    if (node !== undefined) last = { nodeId: node.id, at: now };
    return node;
  }

  function* reconcile(_key: string, view: View, now: InstantMs, random: Random): Steps<Decision> {
    const state = getRebootState(view);
    const { window, current } = state;
    const write = (changed: Parameters<typeof writeRebootState>[1], delayMs: number): Decision => ({
      groups: isDeepEqual({ ...state, ...changed }, state)
        ? []
        : [[writeRebootState(view, changed)]],
      requeueAt: after(now, delayMs),
    });
    if (current?.failure === null) {
      const next = yield* advanceReboot(current, view, probes, now);
      if (next === null) last = null;
      const ended = next === null && { lastCompletedId: current.id };
      return write({ current: next, ...ended }, rebootPollMs);
    }
    if (window === null) return noChange;
    const nodes = listNodesToReboot(view, probes.voters().leader).slice(0, pendingRebootsMax);
    const pending = nodes.map((node) => track(node, state.pending, now));
    if (nodes.length === 0) return { ...write({ pending }, 0), requeueAt: null };
    if (!isWindowOpen(parseRebootWindow(window), now)) return write({ pending }, windowPollMs);
    const node = takeTurn(nodes, now);
    if (node === undefined) return write({ pending }, candidatePollMs);
    const recent = state.recent.filter(({ at }) => now < after(at, rebootIntervalMsMin));
    const doubt = clock.findDoubt?.();
    const obstacle = recent.some(({ nodeId }) => nodeId === node.id)
      ? "it still requires a reboot after one in this window"
      : doubt?.kind === "offset"
        ? `the leader's clock ${describeClockDoubt(doubt)}`
        : (findRefusal(view, node) ?? (yield* findRisk(view, node, probes)));
    const updated = pending.map((one) => (one.nodeId === node.id ? { ...one, obstacle } : one));
    if (obstacle !== null) return write({ pending: updated }, candidatePollMs);
    const request = { id: random.id(), isForced: false, startedAt: now };
    const reboot = yield* createReboot(view, node, probes, request);
    const begun = { current: reboot, recent: [...recent, { nodeId: node.id, at: now }] };
    return write({ ...begun, pending: updated }, rebootPollMs);
  }

  return {
    name: "reboots",
    keysAtStart: () => [rebootStateId],
    keysForChange: ({ table }) => (table === "reboots" || table === "nodes" ? [rebootStateId] : []),
    ...inSteps(reconcile),
  };
}

function track({ id }: Node, known: readonly PendingReboot[], now: InstantMs): PendingReboot {
  const { since = now, obstacle = null } = known.find(({ nodeId }) => nodeId === id) ?? {};
  return { nodeId: id, since, obstacle, isOverdue: now >= after(since, rebootOverdueMs) };
}
