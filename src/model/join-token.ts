/**
 * Additional join tokens, beyond Docker's worker and manager tokens. Each can have an expiry time,
 * a usage limit and settings for the joining node.
 */
import type { InstantMs } from "../lib/clock.ts";
import type { Availability, NodeRole } from "./node.ts";
import type { Labels } from "./stored.ts";

export interface JoinTokenSpec {
  readonly role: NodeRole;
  /** Null if the token never expires. */
  readonly expiresAt: InstantMs | null;
  /** Null if any number of nodes can use the token. */
  readonly usesMax: number | null;
  /** The labels that are set on nodes that join with the token. */
  readonly labels: Labels;
  /** If null, the joining node chooses its availability. */
  readonly availability: Availability | null;
}
export interface JoinToken extends JoinTokenSpec {
  readonly id: string;
  readonly token: string;
  readonly createdAt: InstantMs;
  /** The number of nodes that have joined with the token. */
  readonly uses: number;
}

/** Returns the reason why the token can no longer be used, or null if it is still valid. */
export function tokenInvalidReason(token: JoinToken, now: InstantMs): "expired" | "used up" | null {
  if (token.expiresAt !== null && token.expiresAt <= now) return "expired";
  return token.usesMax !== null && token.uses >= token.usesMax ? "used up" : null;
}
