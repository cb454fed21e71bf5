/**
 * The reasons for an update's message on which decisions depend, and their texts. Earlier releases
 * and API clients have only the text, so see status-text.ts before you reword one.
 */
import { command, getText, type Message, say } from "../lib/advice.ts";
import { type WithChecksum, withChecksum } from "./reason.ts";

export const updateReasonKinds: readonly UpdateReason["kind"][] = [
  "held",
  "paused-by-user",
  "canaries-aborted",
  "rolled-back",
  "waiting",
];

/** The update waits for an operator. With the kind `held`, it has canaries. */
export interface HoldReason {
  readonly kind: "held" | "paused-by-user";
  /** The message without `commands`. */
  readonly summary: string;
  /** The commands that end the hold, for display. Null if the summary has its own advice. */
  readonly commands: string | null;
}

export interface RollbackReason {
  readonly kind: "canaries-aborted" | "rolled-back";
  /** True if the earlier ports were not restored, because another service has taken one. */
  readonly keepsNewPorts: boolean;
}

/** The update replaces no task before its dependencies, its release steps or its stack allow it. */
export interface WaitReason {
  readonly kind: "waiting";
}

export type UpdateReason = HoldReason | RollbackReason | WaitReason;

/** The fields of an update's status that say what it does. */
export interface UpdateMessage {
  readonly message: string;
  /** Absent if no decision depends on the cause. */
  readonly reason?: WithChecksum<UpdateReason>;
}

export function updateMessage(message: string, reason?: UpdateReason): UpdateMessage {
  return reason === undefined ? { message } : { message, reason: withChecksum(reason, message) };
}

/** Returns the status with another message, and without the reason for its previous one. */
export function withMessage<S extends UpdateMessage>(status: S, next: UpdateMessage | string): S {
  const { reason: _, ...rest } = status;
  return { ...rest, ...(typeof next === "string" ? { message: next } : next) } as S;
}

/** Returns the reason if the update waits for an operator, or null. */
export function findHoldReason({ reason }: UpdateMessage): HoldReason | null {
  return reason?.kind === "held" || reason?.kind === "paused-by-user" ? reason : null;
}

/** Returns the commands that end a hold. */
export function listHoldCommands({ kind }: Pick<HoldReason, "kind">, service: string): Message {
  return kind === "paused-by-user"
    ? command("service resume", service)
    : say`${command("service promote", service)} or ${command("service abort", service)}`;
}

export function heldAtCanaries(service: string, canaries: string): UpdateMessage {
  return hold("held", `update held at ${canaries}`, holdCommands(service));
}

export function heldWithoutCheck(service: string, check: string): UpdateMessage {
  const summary = `update held: its check ${check} is not a job, or does not exist`;
  return hold("held", summary, holdCommands(service));
}

export function heldForRequests(service: string, cause: string): UpdateMessage {
  return hold("held", `update held: ${cause}; send more, or run ${holdCommands(service)}`, null);
}

export function pausedByUser(service: string): UpdateMessage {
  const kind = "paused-by-user";
  return hold(kind, "update held by a user", getText(listHoldCommands({ kind }, service)));
}

/** `cause` begins with "waits for". */
export function updateWaits(cause: string): UpdateMessage {
  return updateMessage(`update ${cause}`, { kind: "waiting" });
}

export function canariesAborted(cause: string, keepsNewPorts = false): UpdateMessage {
  return rollback("canaries-aborted", `canaries aborted: ${cause}`, keepsNewPorts);
}

/** `cause` begins with "due to", as in Docker. */
export function rolledBack(cause: string, keepsNewPorts: boolean): UpdateMessage {
  return rollback("rolled-back", `update rolled back ${cause}`, keepsNewPorts);
}

/** Returns the message that follows the one of a rollback in progress. */
export function rollbackCompleted({ reason }: UpdateMessage): UpdateMessage {
  const isRollback = reason?.kind === "rolled-back" || reason?.kind === "canaries-aborted";
  return rollback("rolled-back", "rollback completed", isRollback && reason.keepsNewPorts);
}

function hold(kind: HoldReason["kind"], summary: string, commands: string | null): UpdateMessage {
  const message = commands === null ? summary : `${summary}; run ${commands}`;
  return updateMessage(message, { kind, summary, commands });
}

function holdCommands(service: string): string {
  return getText(listHoldCommands({ kind: "held" }, service));
}

function rollback(
  kind: RollbackReason["kind"],
  text: string,
  keepsNewPorts: boolean,
): UpdateMessage {
  const remark = "; the service keeps its new ports, because the earlier ones are not available";
  return updateMessage(keepsNewPorts ? text + remark : text, { kind, keepsNewPorts });
}

/** Returns only the cause from the message of an update that a failure has paused or rolled back. */
export function toFailureCause(message: string): string {
  return message.replace(/^update (?:paused|rolled back) due to /, "").replace("), which ", ") ");
}
