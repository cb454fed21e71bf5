/** The warnings that a user is asked to confirm, because the change hides data or opens a site. */

export interface LossJson {
  /** Names the loss in `AcceptedLosses`. It is the same in every review of the same change. */
  readonly ID: string;
  readonly Kind: "data" | "route" | "restriction" | "backup" | "origin" | "expiry" | "placement";
  /** Null for a loss of the whole stack. */
  readonly Service: string | null;
  readonly Message: string;
  /** What avoids the loss. */
  readonly Remedy: string;
}

/** What a change would print before its first write. */
export interface ReviewJson {
  /** The warnings that are not losses. */
  readonly Warnings: readonly string[];
  readonly Losses: readonly LossJson[];
  /** The end date that the stack has before the change, if it expires. */
  readonly ExpiresAt?: string;
}

export function withService(service: string | null, message: string): string {
  return service === null ? message : `service ${service}: ${message}`;
}

/** Returns the loss as one of the `Warnings` of a deployment. */
export function describeLoss({ Service, Message, Remedy }: LossJson): string {
  return withService(Service, `${Message}; ${Remedy}`);
}
