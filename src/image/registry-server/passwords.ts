/** Users of this node's registry, from a file that `htpasswd -B` writes. It is read again when it has changed. */
import { createHash } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { compare } from "bcryptjs";
import { failure, messageOf } from "../../lib/errors.ts";
import { knownPasswordsMax, passwordsBytesMax } from "./limits.ts";

/** Hash for names that are not in the file, so that their refusal takes as long. */
const nobody = "$2b$10$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O";

export class Passwords {
  readonly #path: string;
  #readAt = -1;
  #hashes: ReadonlyMap<string, string> = new Map();
  /** Digests of name, password and hash that were found to fit. */
  readonly #known = new Set<string>();

  constructor(path: string) {
    this.#path = path;
  }

  /** Reads the file. Throws naming the line that is no bcrypt hash. */
  async open(): Promise<void> {
    try {
      const { mtimeMs, size } = await stat(this.#path);
      if (mtimeMs === this.#readAt) return;
      if (size > passwordsBytesMax) throw new Error(`it has more than ${passwordsBytesMax} bytes`);
      this.#hashes = parsePasswords(await readFile(this.#path, "utf8"));
      this.#readAt = mtimeMs;
    } catch (error) {
      const why = messageOf(error);
      throw failure("invalid", `reading the registry's passwords in ${this.#path}: ${why}`, error);
    }
  }

  /** Whether the header of a request (Basic) names a user with the right password. */
  async allows(authorization: string | undefined): Promise<boolean> {
    await this.open();
    const [, encoded = ""] = /^basic +(\S+)$/i.exec(authorization ?? "") ?? [];
    const [, user = "", password = ""] =
      /^([^:]*):(.*)$/s.exec(Buffer.from(encoded, "base64").toString("utf8")) ?? [];
    if (user === "") return false;
    const hash = this.#hashes.get(user);
    const key = createHash("sha256")
      .update(JSON.stringify([user, password, hash]))
      .digest("hex");
    if (this.#known.has(key)) return true;
    const fits = await compare(password, hash ?? nobody);
    if (!fits || hash === undefined) return false;
    if (this.#known.size >= knownPasswordsMax) this.#known.clear();
    this.#known.add(key);
    return true;
  }
}

/** `USER:HASH` a line; empty ones and those that begin with # say nothing. */
export function parsePasswords(text: string): ReadonlyMap<string, string> {
  const hashes = new Map<string, string>();
  for (const [at, line] of text.split(/\r?\n/).entries()) {
    if (/^\s*(?:#|$)/.test(line)) continue;
    const [, user, hash] = /^([^:]+):(\$2[aby]\$\d\d\$[./A-Za-z0-9]{53})\s*$/.exec(line) ?? [];
    if (user === undefined || hash === undefined) {
      throw failure("invalid", `line ${at + 1} has no bcrypt hash; make it with htpasswd -B`);
    }
    hashes.set(user, hash);
  }
  return hashes;
}
