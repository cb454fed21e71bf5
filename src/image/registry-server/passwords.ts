/**
 * Authenticates users of this node's registry against a file written by `htpasswd -B`. The file is
 * reloaded when it changes.
 */
import { createHash } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { compare } from "bcryptjs";
import { errorMessage, failure } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { RegistryError } from "./errors.ts";
import { passwordsBytesMax, pendingPasswordsMax, verifiedPasswordsMax } from "./limits.ts";
import { readBasicAuthorization } from "./users.ts";

/**
 * The hash checked for unknown users, so that rejecting them takes as long as rejecting a wrong
 * password.
 */
const dummyHash = "$2b$10$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O";

export class Passwords {
  readonly #path: string;
  #loadedMtimeMs = -1;
  #hashes: ReadonlyMap<string, string> = new Map();
  /** Caches successful checks as digests of the user name, password and hash. */
  readonly #verified = new Set<string>();
  /** bcrypt runs on the event loop, so concurrent checks would add up to a pause that Raft notices. */
  readonly #checks = new SerialQueue();
  #pendingCount = 0;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Loads the file if it has changed. Throws an error with the line number if an entry is not a
   * bcrypt hash.
   */
  async open(): Promise<void> {
    try {
      const { mtimeMs, size } = await stat(this.#path);
      if (mtimeMs === this.#loadedMtimeMs) return;
      if (size > passwordsBytesMax)
        throw new Error(`the file exceeds the limit of ${passwordsBytesMax} bytes`);
      this.#hashes = parsePasswords(await readFile(this.#path, "utf8"));
      this.#loadedMtimeMs = mtimeMs;
    } catch (error) {
      const reason = errorMessage(error);
      throw failure(
        "invalid",
        `reading the registry's passwords in ${this.#path}: ${reason}`,
        error,
      );
    }
  }

  /** Returns true if a Basic Authorization header has a valid user name and password. */
  async authenticate(authorization: string | undefined): Promise<boolean> {
    await this.open();
    const [user, password] = readBasicAuthorization(authorization);
    if (user === "") return false;
    const hash = this.#hashes.get(user);
    const key = createHash("sha256")
      .update(JSON.stringify([user, password, hash]))
      .digest("hex");
    if (this.#verified.has(key)) return true;
    if (this.#pendingCount >= pendingPasswordsMax) {
      throw new RegistryError("TOOMANYREQUESTS", "too many passwords are being checked; try again");
    }
    this.#pendingCount++;
    return await this.#checks
      .run(async () => this.#verified.has(key) || (await this.#verify(key, password, hash)))
      .finally(() => this.#pendingCount--);
  }

  async #verify(key: string, password: string, hash: string | undefined): Promise<boolean> {
    const matches = await compare(password, hash ?? dummyHash);
    if (!matches || hash === undefined) return false;
    if (this.#verified.size >= verifiedPasswordsMax) this.#verified.clear();
    this.#verified.add(key);
    return true;
  }
}

/** Parses one `USER:HASH` entry per line. Empty lines and lines that start with # are ignored. */
export function parsePasswords(text: string): ReadonlyMap<string, string> {
  const hashes = new Map<string, string>();
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    if (/^\s*(?:#|$)/.test(line)) continue;
    const [, user, hash] = /^([^:]+):(\$2[aby]\$\d\d\$[./A-Za-z0-9]{53})\s*$/.exec(line) ?? [];
    if (user === undefined || hash === undefined) {
      throw failure("invalid", `line ${index + 1} has no bcrypt hash; create one with htpasswd -B`);
    }
    hashes.set(user, hash);
  }
  return hashes;
}
