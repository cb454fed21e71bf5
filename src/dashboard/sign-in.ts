/**
 * Sign-in links and sessions. They are signed strings, so every manager can verify them.
 *
 * A session consists of a cookie and a token, and every request needs both. The cookie is hidden
 * from scripts, but browsers send it to every port of the host. The token is kept in the page's
 * localStorage and sent as a header.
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

/** The lifetime of a link that `shoal dashboard` prints. */
export const linkLifetimeMs: number = 10 * 60_000;
/** How long a session lasts unless the page renews it. */
export const sessionLifetimeMs: number = 12 * 3_600_000;
/**
 * The extra time for which used links and sign-outs are remembered, to allow for clock skew between
 * managers.
 */
const clockMarginMs = 10 * 60_000;

/** Access to the cluster row, which holds the signing key and the sign-in record. */
export interface SignInStore {
  /** Returns this manager's local copy of the row, or null if the node is not a manager. */
  current(): Cluster | null;
  /**
   * Returns the row including all committed changes. Rejects if the node is not a manager or has no
   * quorum.
   */
  read(): Promise<Cluster>;
  /**
   * Commits the record that `computeRecord` returns. After a conflicting write, `computeRecord` is
   * called again.
   */
  update(computeRecord: (cluster: Cluster) => SignInRecord): Promise<void>;
  /** Calls `listener` whenever current() changes. Returns a function that unsubscribes. */
  watch(listener: () => void): () => void;
}

interface Link {
  readonly id: string;
  readonly until: number;
  readonly sessionId: string;
}

export interface Credentials {
  readonly cookie: string;
  readonly token: string;
}
export interface Session extends Credentials {
  /**
   * The session ID, which stays the same when the session is renewed or moves to another manager.
   */
  readonly id: string;
  readonly until: number;
}

/**
 * Creates the ID of a new session. A user's session ID contains the fingerprint of the user's
 * certificate or the ID of a login, and is covered by the signatures of the link and the cookie.
 */
export function createSessionId(fingerprint?: string): string {
  return fingerprint === undefined ? randomId() : `${randomId()}~${fingerprint}`;
}

/** Returns the fingerprint in a user's session ID, or undefined for an admin's session. */
export function getSessionFingerprint({ id }: Pick<Session, "id">): string | undefined {
  return id.split("~")[1];
}

export class SignIns {
  readonly #store: SignInStore;
  readonly #clock: Pick<Clock, "now">;

  constructor(store: SignInStore, clock: Pick<Clock, "now">) {
    this.#store = store;
    this.#clock = clock;
  }

  /**
   * Creates a single-use link token for the manager `nodeId`. Passing `sessionId` continues that
   * session on that manager.
   */
  link(cluster: Cluster, nodeId: string, sessionId: string = randomId()): string {
    const fields = ["link", this.#clock.now() + linkLifetimeMs, randomId(), sessionId];
    return signFields(`${signingKey(cluster)} ${nodeId}`, fields);
  }

  /** Returns null unless the link token is valid and unused according to `cluster`. */
  verifyLink(cluster: Cluster, link: string, nodeId: string): Link | null {
    // Links that were issued by earlier releases contain no session ID.
    const [kind, until, id = "", sessionId = id] = verifyFields(
      `${signingKey(cluster)} ${nodeId}`,
      link,
    );
    const isUsed = (cluster.signIns ?? noSignIns).usedLinks.some((used) => used.id === id);
    const isValid =
      kind === "link" &&
      Number(until) > this.#clock.now() &&
      !isUsed &&
      !isSignedOut(cluster, sessionId);
    return isValid ? { id, until: Number(until), sessionId } : null;
  }

  /** Exchanges a link token for a session. Each token can be used once. */
  async redeemLink(link: string, nodeId: string): Promise<Session> {
    let session: Session | undefined;
    await this.#store.update((cluster) => {
      const now = this.#clock.now();
      const record = cluster.signIns ?? noSignIns;
      const verified = this.verifyLink(cluster, link, nodeId);
      if (verified === null) {
        throw failure(
          "unauthorized",
          "this sign-in link has already been used or has expired: run `shoal dashboard` for a new one",
        );
      }
      const { id, until, sessionId } = verified;
      session = this.#issue(cluster, sessionId);
      return (
        withUsedLink(record, { id, until: until + clockMarginMs }, now) ?? throwTooManySignIns()
      );
    });
    if (session === undefined) throw notSignedIn();
    return session;
  }

  /**
   * Returns the session for the credentials. Rejects with ShoalError("unauthorized") if they are
   * not valid.
   */
  async require(credentials: Credentials): Promise<Session> {
    if (credentials.cookie === "" || credentials.token === "") throw notSignedIn();
    const session = this.verifySession(await this.#store.read(), credentials);
    if (session === null) throw notSignedIn();
    return session;
  }

  verifySession(cluster: Cluster, { cookie, token }: Credentials): Session | null {
    const [kind, until, id = ""] = verifyFields(signingKey(cluster), cookie);
    const isValid =
      kind === "cookie" &&
      Number(until) > this.#clock.now() &&
      isEqual(token, sessionToken(cluster, id)) &&
      !isSignedOut(cluster, id);
    return isValid ? { id, until: Number(until), cookie, token } : null;
  }

  /** Returns the same session with a later expiry time. */
  async renew(credentials: Credentials): Promise<Session> {
    const cluster = await this.#store.read();
    const session = this.verifySession(cluster, credentials);
    if (session === null) throw notSignedIn();
    return this.#issue(cluster, session.id);
  }

  /** Revokes the session and its failover links on all managers. */
  async signOut({ id }: Session): Promise<void> {
    await this.#store.update(({ signIns = noSignIns }) => {
      const now = this.#clock.now();
      return withSignedOut(signIns, { id, until: now + sessionLifetimeMs + clockMarginMs }, now);
    });
  }

  #issue(cluster: Cluster, id: string): Session {
    const until = this.#clock.now() + sessionLifetimeMs;
    const cookie = signFields(signingKey(cluster), ["cookie", until, id]);
    return { id, until, cookie, token: sessionToken(cluster, id) };
  }
}

/**
 * Returns the signing key. Generation 0 uses the same key as earlier releases, so that failover
 * links work during an upgrade.
 */
function signingKey({ joinTokens, signIns = noSignIns }: Cluster): string {
  const { generation } = signIns;
  return generation === 0 ? joinTokens.manager : `${joinTokens.manager}/${generation}`;
}

function sessionToken(cluster: Cluster, sessionId: string): string {
  return signature(signingKey(cluster), `token.${sessionId}`);
}

function isSignedOut({ signIns = noSignIns }: Cluster, sessionId: string): boolean {
  return signIns.signedOut.some(({ id }) => id === sessionId);
}

function signFields(key: string, fields: readonly (string | number)[]): string {
  const text = fields.join(".");
  return `${text}.${signature(key, text)}`;
}

/** Returns the fields of a signed string, or an empty list if the signature is invalid. */
function verifyFields(key: string, text: string): readonly string[] {
  const fields = text.split(".");
  const actual = fields.pop() ?? "";
  return isEqual(actual, signature(key, fields.join("."))) ? fields : [];
}

function signature(key: string, text: string): string {
  return createHmac("sha256", `shoal dashboard ${key}`).update(text).digest("base64url");
}

function isEqual(actual: string, expected: string): boolean {
  const [a, b] = [Buffer.from(actual), Buffer.from(expected)];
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

function throwTooManySignIns(): never {
  throw failure(
    "unavailable",
    `the limit of ${signInEntriesMax} sign-ins in 20 minutes is reached; try again later`,
  );
}
