/**
 * Lets the browser download a file itself, which it does without the session's token. A ticket
 * stands in for that token in one request for one URL. The request still needs the session's cookie.
 */
import { randomBytes } from "node:crypto";
import type { Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";

export const ticketLifetimeMs = 30_000;
/** The number of unused tickets that are remembered. The oldest one is evicted first. */
const ticketsMax = 1_000;
const downloadPattern = /^\/api\/shoal\/v1\/volumes\/\w[\w.-]*\/file\?[!-~]*$/;

interface Download {
  readonly token: string;
  readonly url: string;
}

export class DownloadTickets {
  readonly #clock: Pick<Clock, "now">;
  readonly #tickets = new Map<string, { readonly download: Download; readonly until: number }>();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  issue(token: string, url: string): string {
    if (!downloadPattern.test(url)) {
      throw failure("invalid", `cannot download ${JSON.stringify(url)}: it is not a volume's file`);
    }
    const ticket = randomBytes(24).toString("base64url");
    const until = this.#clock.now() + ticketLifetimeMs;
    this.#tickets.set(ticket, { download: { token, url }, until });
    const [oldest = ""] = this.#tickets.keys();
    if (this.#tickets.size > ticketsMax) this.#tickets.delete(oldest);
    return ticket;
  }

  /** Returns null if the ticket is unknown, used or expired. */
  redeem(ticket: string): Download | null {
    const found = this.#tickets.get(ticket);
    this.#tickets.delete(ticket);
    return found !== undefined && found.until > this.#clock.now() ? found.download : null;
  }
}
