/**
 * Sign-in links and sessions. They are signed texts, so every manager can verify them.
 *
 * A session has two parts. The cookie is hidden from scripts, but browsers send it to every port of the host. The token
 * is kept in the storage of the page's origin and sent as a header. Neither opens anything without the other.
 */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import type { Clock } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import type { Cluster } from "../model/cluster.ts";
import {
  noSignIns,
  type SignInRecord,
  signInEntriesMax,
  withSignedOut,
  withUsedLink,
} from "../model/sign-ins.ts";

/** How long a link that `shoal dashboard` prints can be used. */
export const linkMs: number = 10 * 60_000;
/** How long a session lasts unless the page renews it. */
export const sessionMs: number = 12 * 3_600_000;
/** Used links and sign-outs are remembered this much longer, because the managers' clocks can differ. */
const clockMarginMs = 10 * 60_000;

/** The cluster row, which holds the signing key and the record of sign-ins. */
export interface SignInStore {
  /** The row as this manager has it now. Null if the node is not a manager. */
  current(): Cluster | null;
  /** The row with everything that is committed. Rejects if the node is not a manager or has no quorum. */
  read(): Promise<Cluster>;
  /** Commits the record that `decide` returns. It is called again after a conflicting write. */
  update(decide: (cluster: Cluster) => SignInRecord): Promise<void>;
  /** Reports every change of current(). Returns a function that unsubscribes. */
  watch(observe: () => void): () => void;
}

export interface Credentials {
  readonly cookie: string;
  readonly token: string;
}
export interface Session extends Credentials {
  /** Stays the same when the session is renewed or moves to another manager. */
  readonly id: string;
  readonly until: number;
}

export class SignIns {
  readonly #store: SignInStore;
  readonly #clock: Pick<Clock, "now">;

  constructor(store: SignInStore, clock: Pick<Clock, "now">) {
    this.#store = store;
    this.#clock = clock;
  }

  /** A text that signs one browser in at the manager `nodeId`. Passing `sessionId` continues that session there. */
  link(cluster: Cluster, nodeId: string, sessionId: string = randomId()): string {
    const words = ["link", this.#clock.now() + linkMs, randomId(), sessionId];
    return signed(`${keyOf(cluster)} ${nodeId}`, words);
  }

  /** Exchanges a link for a session, once. */
  async enter(link: string, nodeId: string): Promise<Session> {
    let session: Session | undefined;
    await this.#store.update((cluster) => {
      const now = this.#clock.now();
      const record = cluster.signIns ?? noSignIns;
      // A link from a manager of an earlier release names no session.
      const [kind, until, id = "", sessionId = id] = verified(`${keyOf(cluster)} ${nodeId}`, link);
      const isUsed = record.usedLinks.some((used) => used.id === id);
      if (kind !== "link" || !(Number(until) > now) || isUsed || isSignedOut(cluster, sessionId)) {
        throw failure(
          "unauthorized",
          "this sign-in link was used before or has expired: run `shoal dashboard` for a new one",
        );
      }
      session = this.#issue(cluster, sessionId);
      return withUsedLink(record, { id, until: Number(until) + clockMarginMs }, now) ?? tooMany();
    });
    if (session === undefined) throw notSignedIn();
    return session;
  }

  /** Returns the session of these credentials. Rejects with ShoalError("unauthorized") if they have none. */
  async require(credentials: Credentials): Promise<Session> {
    if (credentials.cookie === "" || credentials.token === "") throw notSignedIn();
    const session = this.sessionOf(await this.#store.read(), credentials);
    if (session === null) throw notSignedIn();
    return session;
  }

  sessionOf(cluster: Cluster, { cookie, token }: Credentials): Session | null {
    const [kind, until, id = ""] = verified(keyOf(cluster), cookie);
    const isValid =
      kind === "cookie" &&
      Number(until) > this.#clock.now() &&
      isEqual(token, tokenOf(cluster, id)) &&
      !isSignedOut(cluster, id);
    return isValid ? { id, until: Number(until), cookie, token } : null;
  }

  /** Returns the same session with a later end. */
  async renew(credentials: Credentials): Promise<Session> {
    const cluster = await this.#store.read();
    const session = this.sessionOf(cluster, credentials);
    if (session === null) throw notSignedIn();
    return this.#issue(cluster, session.id);
  }

  /** Ends the session on all managers, together with the failover links that it was given. */
  async signOut({ id }: Session): Promise<void> {
    await this.#store.update(({ signIns = noSignIns }) => {
      const now = this.#clock.now();
      return withSignedOut(signIns, { id, until: now + sessionMs + clockMarginMs }, now);
    });
  }

  #issue(cluster: Cluster, id: string): Session {
    const until = this.#clock.now() + sessionMs;
    const cookie = signed(keyOf(cluster), ["cookie", until, id]);
    return { id, until, cookie, token: tokenOf(cluster, id) };
  }
}

/** In generation 0 the key is that of earlier releases, so failover links work in a swarm that is being upgraded. */
function keyOf({ joinTokens, signIns = noSignIns }: Cluster): string {
  const { generation } = signIns;
  return generation === 0 ? joinTokens.manager : `${joinTokens.manager}/${generation}`;
}

function tokenOf(cluster: Cluster, sessionId: string): string {
  return signature(keyOf(cluster), `token.${sessionId}`);
}

function isSignedOut({ signIns = noSignIns }: Cluster, sessionId: string): boolean {
  return signIns.signedOut.some(({ id }) => id === sessionId);
}

function signed(key: string, words: readonly (string | number)[]): string {
  const text = words.join(".");
  return `${text}.${signature(key, text)}`;
}

/** The words of a signed text. Empty if the signature is wrong. */
function verified(key: string, text: string): readonly string[] {
  const words = text.split(".");
  const given = words.pop() ?? "";
  return isEqual(given, signature(key, words.join("."))) ? words : [];
}

function signature(key: string, text: string): string {
  return createHmac("sha256", `shoal dashboard ${key}`).update(text).digest("base64url");
}

function isEqual(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function randomId(): string {
  return randomBytes(16).toString("base64url");
}

function notSignedIn(): ShoalError {
  return failure(
    "unauthorized",
    "not signed in: run `shoal dashboard` on a manager and open its link",
  );
}

function tooMany(): never {
  throw failure(
    "unavailable",
    `the limit of ${signInEntriesMax} sign-ins in 20 minutes is reached; try again later`,
  );
}
