/**
 * Tracks streaming responses, such as logs, and the sockets of shells. It closes a response when its session
 * expires or is revoked.
 */
import type { ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Clock, InstantMs } from "../lib/clock.ts";
import type { Session, SignInStore, SignIns } from "./sign-in.ts";

type Exchange = ServerResponse | Duplex;

export class OpenResponses {
  readonly #store: SignInStore;
  readonly #signIns: SignIns;
  readonly #clock: Clock;
  readonly #sessions = new Map<Exchange, Session>();
  readonly #unwatch: () => void;

  constructor(store: SignInStore, signIns: SignIns, clock: Clock) {
    this.#store = store;
    this.#signIns = signIns;
    this.#clock = clock;
    this.#unwatch = store.watch(() => {
      for (const [response, session] of this.#sessions)
        this.#closeIfUnauthorized(response, session);
    });
  }

  /** Closes everything that is tracked. The HTTP server does not close upgraded sockets. */
  close(): void {
    this.#unwatch();
    for (const response of this.#sessions.keys()) response.destroy();
  }

  /**
   * Starts tracking a response. Returns false if the response is already closed, or if the session
   * is no longer valid.
   */
  add(response: Exchange, session: Session): boolean {
    this.#closeIfUnauthorized(response, session);
    if (response.destroyed) return false;
    this.#sessions.set(response, session);
    const cancel = this.#clock.wakeAt(session.until as InstantMs, () => response.destroy());
    response.once("close", () => {
      cancel();
      this.#sessions.delete(response);
    });
    return true;
  }

  #closeIfUnauthorized(response: Exchange, session: Session): void {
    const cluster = this.#store.current();
    if (cluster === null || this.#signIns.verifySession(cluster, session) === null)
      response.destroy();
  }
}
