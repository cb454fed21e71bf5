/** Sends messages to one receiver, and remembers when it may be tried again. */
import { type Clock, monotonic } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { View } from "../../../store/types.ts";
import { resolveUrl } from "../control/receivers.ts";
import type { AlertMessage, Receiver } from "../model/alert.ts";
import { computeRetryMs, type Refusal, RefusalError, toSubstitute } from "../model/refusal.ts";
import { toLine } from "../model/text.ts";
import type { NotifierContext, Send } from "./context.ts";

/** Returns null if the message was delivered. */
export async function tryToSend(
  send: Send,
  view: View,
  receiver: Receiver,
  message: AlertMessage,
): Promise<Refusal | null> {
  try {
    await send({ receiver, url: resolveUrl(view, receiver.spec), message });
    return null;
  } catch (cause) {
    const { kind = "temporary", retryAfterMs = 0 } = cause instanceof RefusalError ? cause : {};
    return { kind, error: toLine(errorMessage(cause)), retryAfterMs };
  }
}

export class Channel {
  readonly #context: NotifierContext;
  readonly #clock: Clock;
  #isSending = false;
  #backoff: {
    readonly refusal: Refusal;
    readonly count: number;
    /** A monotonic time. */
    readonly until: number;
    readonly circumstances: string;
  } | null = null;

  constructor(context: NotifierContext) {
    this.#context = context;
    this.#clock = monotonic(context.clock);
  }

  /** Returns false during an attempt and during the wait after a refusal. */
  isReady(receiver: Receiver): boolean {
    if (this.#isSending) return false;
    if (this.#backoff?.circumstances !== this.#readCircumstances(receiver)) this.#backoff = null;
    return this.#backoff === null || this.#clock.now() >= this.#backoff.until;
  }

  /** Returns null if the receiver has accepted the message, or its short substitute. */
  async deliver(receiver: Receiver, message: AlertMessage): Promise<Refusal | null> {
    const { send, store, log } = this.#context;
    const [name, circumstances] = [receiver.spec.name, this.#readCircumstances(receiver)];
    this.#isSending = true;
    let refusal = await tryToSend(send, store.view(), receiver, message);
    if (refusal !== null && hasSubstitute(receiver, message, refusal)) {
      const { error } = refusal;
      refusal = await tryToSend(send, store.view(), receiver, toSubstitute(message));
      if (refusal === null) log.warn({ receiver: name, error }, "sent a short form of an alert");
    }
    this.#isSending = false;
    const previous = this.#backoff;
    this.#backoff = null;
    if (refusal === null) return null;
    if (refusal.error !== previous?.refusal.error) {
      log.warn({ receiver: name, error: refusal.error }, "delivering an alert failed");
    }
    const count = previous?.refusal.kind === refusal.kind ? previous.count + 1 : 1;
    const until = this.#clock.now() + computeRetryMs(refusal, count);
    this.#backoff = { refusal, count, until, circumstances };
    return refusal;
  }

  /** A test that succeeds ends the wait, and so does a new URL. */
  #readCircumstances({ spec, deliveredAt }: Receiver): string {
    const secrets = this.#context.store.view().table("secrets");
    const [secret] = secrets.by("name", spec.secretName.toLowerCase());
    return `${deliveredAt} ${secret?.id}`;
  }
}

/** Alertmanager would take a substitute for another alert, and gets the alerts repeatedly anyway. */
function hasSubstitute({ spec }: Receiver, message: AlertMessage, { kind }: Refusal): boolean {
  if (message.kind !== "alerts" || spec.format === "alertmanager") return false;
  return kind === "content" || kind === "forbidden";
}
