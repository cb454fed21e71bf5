/** Decides which writes may use the reserve of a Raft log whose disk is full. */
import { isDeepStrictEqual } from "node:util";
import type { ServiceSpec } from "../../model/service.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import type { WriteMode } from "./policy.ts";

/** Returns whether a write of the leader's controllers or of its dispatcher is accepted. */
export function admitsUpkeep(mode: WriteMode, group: ActionGroup): boolean {
  if (mode !== "removals-only") return mode !== "frozen";
  // Without new tasks, the writes soon come to an end.
  return !group.some((action) => action.table === "tasks" && isInsert(action));
}

/** Returns whether a write that a user or another node requested is accepted. */
export function admitsRequest(mode: WriteMode, view: View, group: ActionGroup): boolean {
  if (mode === "open" || mode === "frozen") return mode === "open";
  // A service's revision only accompanies the change that it records.
  return !group.some((action) => action.table !== "serviceRevisions" && addsState(view, action));
}

function addsState(view: View, action: Action): boolean {
  if (isInsert(action)) return true;
  if (action.kind !== "put" || action.table !== "services") return false;
  const before = view.table("services").get(action.row.id)?.spec;
  const { spec } = action.row;
  return before !== undefined && !isScaledDown(before, spec) && !isDeepStrictEqual(before, spec);
}

function isInsert(action: Action): boolean {
  return action.kind === "put" && action.expect === null;
}

function isScaledDown({ mode: before }: ServiceSpec, { mode }: ServiceSpec): boolean {
  return (
    before.kind === "replicated" && mode.kind === "replicated" && mode.replicas < before.replicas
  );
}
