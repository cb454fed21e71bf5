/** Why a receiver has not accepted a message, and what follows from that. */
import { command, say } from "../../../lib/advice.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { type AlertMessage, type MessageEntry, toNextStep } from "./alert.ts";
import { retryMsMax } from "./limits.ts";

export type RefusalKind =
  /** The receiver is unreachable, busy or broken for now. */
  | "temporary"
  /** It refuses this message, and may accept another. */
  | "content"
  /** It refuses the address, the sender or the recipients. */
  | "address"
  /** It refuses either the credentials or this message, and does not say which. */
  | "forbidden"
  | "login";

export interface Refusal {
  readonly kind: RefusalKind;
  readonly error: string;
  /** The wait that the receiver has asked for, or 0. */
  readonly retryAfterMs: number;
}

/** Any other error of a delivery counts as temporary. */
export class RefusalError extends ShoalError {
  readonly kind: RefusalKind;
  readonly retryAfterMs: number;

  constructor(kind: RefusalKind, message: string, retryAfterMs = 0) {
    super("unavailable", message);
    this.kind = kind;
    this.retryAfterMs = retryAfterMs;
  }
}

interface Backoff {
  readonly firstMs: number;
  readonly factor: number;
  readonly longestMs: number;
}

const temporary: Backoff = { firstMs: 4_000, factor: 2, longestMs: 60_000 };
const backoffs: Readonly<Record<RefusalKind, Backoff>> = {
  temporary,
  content: temporary,
  // A proxy answers with 404 while the receiver behind it restarts.
  address: { ...temporary, longestMs: 5 * 60_000 },
  forbidden: { firstMs: 4_000, factor: 4, longestMs: retryMsMax },
  // Frequent attempts with a wrong password get the account locked.
  login: { firstMs: 60_000, factor: 4, longestMs: retryMsMax },
};
/** The statuses that concern the request's body. */
const contentStatuses = [400, 406, 413, 415, 422, 431, 451];
const substituteEntriesMax = 3;

/** `count` is the number of consecutive refusals of this kind, starting at 1. */
export function computeRetryMs({ kind, retryAfterMs }: Refusal, count: number): number {
  const { firstMs, factor, longestMs } = backoffs[kind];
  const backoffMs = Math.min(longestMs, firstMs * factor ** (count - 1));
  return Math.max(backoffMs, Math.min(retryAfterMs, retryMsMax));
}

export function classifyStatus(status: number): RefusalKind {
  if (status >= 500 || [408, 409, 423, 425, 429].includes(status)) return "temporary";
  if (status === 401 || status === 407) return "login";
  if (status === 403) return "forbidden";
  return contentStatuses.includes(status) ? "content" : "address";
}

/** Returns 0 unless the header has a number of seconds or a later date. */
export function parseRetryAfterMs(header: string, nowMs: number): number {
  const text = header.trim();
  const waitMs = /^\d+$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - nowMs;
  return Number.isNaN(waitMs) ? 0 : Math.max(0, waitMs);
}

/** Returns a short message without any name or error, which is what a filter may have refused. */
export function toSubstitute(message: AlertMessage): AlertMessage {
  const omitted = message.entries.length - substituteEntriesMax;
  const others = omitted > 0 ? `, which had ${omitted} more alerts` : "";
  const entries = message.entries.slice(0, substituteEntriesMax).map(
    (entry): MessageEntry => ({
      ...entry,
      Subject: { ...entry.Subject, Name: "", Stack: "" },
      Summary: `The alert ${entry.ID} (${entry.Rule}) ${entry.State === "resolved" ? "has ended" : "is open"}; its full message was refused${others}`,
      Cause: "",
      ...toNextStep(
        entry,
        say`Run ${omitted > 0 ? command("alert ls", null, { flags: ["--all"] }) : command("alert explain", entry.ID)}.`,
      ),
      Services: [],
      Down: [],
    }),
  );
  return { ...message, id: `${message.id}-short`, entries };
}
