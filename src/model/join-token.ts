/** Join tokens beside the two that docker knows: each with an end, a number of uses, and what the node becomes. */
import type { InstantMs } from "../lib/clock.ts";
import type { Availability, NodeRole } from "./node.ts";
import type { Labels } from "./stored.ts";

export interface JoinTokenSpec {
  readonly role: NodeRole;
  /** Null: it has no end. */
  readonly expiresAt: InstantMs | null;
  /** Null: any number of nodes. */
  readonly usesMax: number | null;
  /** Labels of the nodes that join with it. */
  readonly labels: Labels;
  /** Null: as the joining node wishes. */
  readonly availability: Availability | null;
}
export interface JoinToken extends JoinTokenSpec {
  readonly id: string;
  readonly token: string;
  readonly createdAt: InstantMs;
  /** Nodes that joined with it. */
  readonly uses: number;
}

/** Why nobody can join with the token any more; null: somebody can. */
export function endOf(token: JoinToken, now: InstantMs): "expired" | "used up" | null {
  if (token.expiresAt !== null && token.expiresAt <= now) return "expired";
  return token.usesMax !== null && token.uses >= token.usesMax ? "used up" : null;
}
