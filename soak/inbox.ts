/** The messages that the webhooks of a swarm have received. */
import type { MessageEntry } from "../src/features/alerts/model/alert.ts";

export interface ReceivedEntry extends MessageEntry {
  /** The path of the receiver, without its slash. */
  readonly receiver: string;
  readonly messageId: string;
  readonly receivedAt: number;
}

export class Inbox {
  readonly entries: ReceivedEntry[] = [];
  /** The receiver and the time of every request, including tests, heartbeats and repeats. */
  readonly requests: { readonly receiver: string; readonly at: number }[] = [];
  readonly #convert: (body: string) => string;
  readonly #now: () => number;
  readonly #seen = new Set<string>();

  constructor(now: () => number, convert: (body: string) => string = (body) => body) {
    this.#convert = convert;
    this.#now = now;
  }

  /** A message can arrive twice, with the same ID. A heartbeat has no body. */
  receive(path: string, messageId: string, body: string): void {
    const [receiver, receivedAt] = [path.slice(1), this.#now()];
    this.requests.push({ receiver, at: receivedAt });
    if (body === "" || this.#seen.has(messageId)) return;
    this.#seen.add(messageId);
    const { data } = JSON.parse(this.#convert(body)) as { data: { Alerts: MessageEntry[] } };
    this.entries.push(
      ...data.Alerts.map((entry) => ({ ...entry, receiver, messageId, receivedAt })),
    );
  }

  clear(): void {
    this.entries.length = 0;
    this.requests.length = 0;
  }
}
