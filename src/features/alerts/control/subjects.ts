/** Tells a subject or a stack from an earlier one of the same name. */
import type { InstantMs } from "../../../lib/clock.ts";
import { compareCreation, type Stored } from "../../../model/stored.ts";
import type { View } from "../../../store/types.ts";
import { getGrantTime, ownsStack, type UserSpec } from "../../access/model/user.ts";
import type { Silence } from "../model/alert.ts";

type Target = Pick<Silence, "kind" | "name" | "stack">;

/** Returns the rows that have the target's name now. A stack consists of its services. */
export function listTargetRows(view: View, { kind, name }: Target): Iterable<Stored> {
  switch (kind) {
    case "swarm":
      return view.table("clusters").all();
    case "stack":
      return view.table("services").by("stack", name);
    case "service":
      return view.table("services").by("name", name.toLowerCase());
    case "node":
      return view.table("nodes").by("hostname", name.toLowerCase());
    case "volume":
      return view.table("volumes").by("name", name);
    case "host":
      return view.table("httpHosts").by("name", name);
    case "receiver":
      return view.table("alertReceivers").by("name", name.toLowerCase());
    default:
      return [];
  }
}

/** Returns false once the silence's subject has been removed, even if another has its name. */
export function hasSubject(view: View, silence: Silence): boolean {
  if (silence.kind === "swarm") return true;
  if (!hasOlder(listTargetRows(view, silence), silence)) return false;
  // A volume or a host name outlives its stack, and passes to the next one of that name.
  const isInherited = silence.kind === "volume" || silence.kind === "host";
  if (!isInherited || !hasServices(view, silence.stack)) return true;
  return hasOlder(view.table("services").by("stack", silence.stack), silence);
}

export function hasServices(view: View, stack: string): boolean {
  return stack !== "" && view.table("services").by("stack", stack).next().done !== true;
}

/** Returns true if the user already had the stack at that time. */
export function ownedStackAt(view: View, user: UserSpec, stack: string, at: InstantMs): boolean {
  const [row] = view.table("users").by("name", user.name);
  if (row === undefined) return false;
  return row.spec.stacks.some(
    (pattern) => ownsStack({ stacks: [pattern] }, stack) && getGrantTime(row, pattern) <= at,
  );
}

function hasOlder(rows: Iterable<Stored>, silence: Silence): boolean {
  for (const row of rows) if (compareCreation(row, silence) <= 0) return true;
  return false;
}
