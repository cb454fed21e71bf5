/**
 * The node key file: this node's private key, its certificate, and the data keys of its Raft log, in one PEM file.
 * Every change replaces the whole file, one after the other. A swarm with autolock has an unlock key: all but the
 * certificate is sealed with it then.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { writeFileAtomic } from "../files/atomic-files.ts";
import { lockedText, openedText } from "./locked-keys.ts";

/** Bytes of an AES-256 key. */
export const DATA_KEY_BYTES = 32;
const BLOCK = "SHOAL DATA KEYS";
const blockPattern = new RegExp(`-----BEGIN ${BLOCK}-----([^-]+)-----END ${BLOCK}-----\\n?`);

/** Data keys that encrypt Raft's log and snapshots. */
export interface DataKeys {
  readonly current: Uint8Array;
  /** Still needed for what was written before the last rotation; null when nothing is left of that. */
  readonly previous: Uint8Array | null;
}
export interface NodeKeyFile {
  readonly path: string;
  /** Key and certificate as PEM; the data keys stay as they are. */
  saveIdentity(keyPem: string, certificatePem: string): Promise<void>;
  /** Null when there is no file yet, or none in it. Throws ShoalError("internal") naming the file when they are damaged. */
  dataKeys(): Promise<DataKeys | null>;
  /** Null removes them: nobody reads what they sealed any more. */
  saveDataKeys(keys: DataKeys | null): Promise<void>;
}
/** A key file that an unlock key can seal. What needs its secrets throws ShoalError("unavailable") while it is locked. */
export interface LockableKeyFile extends NodeKeyFile {
  /** True when the file is sealed with an unlock key that was not given yet. */
  isLocked(): Promise<boolean>;
  /** Key and certificate in the clear, as PEM. */
  text(): Promise<string>;
  /** Gives the unlock key. False when the file is sealed with another one; then nothing changed. */
  unlock(unlockKey: string): Promise<boolean>;
  /** Seals the file with `unlockKey` from now on; null: no longer. True when that is another than before. */
  lockWith(unlockKey: string | null): Promise<boolean>;
  /** True while the current data key was once in this file without the seal that it has now: it is to be changed. */
  isExposed(): Promise<boolean>;
  /** Forgets the unlock key: the next thing in this place is another file. */
  forget(): void;
}

/** A key's name, which can be told to anybody: it is made from the key, so that a damaged key is not taken for another. */
export function dataKeyId(key: Uint8Array): string {
  assert(key.length === DATA_KEY_BYTES, "a data key has 32 bytes");
  return createHash("sha256").update("shoal data key\0").update(key).digest("hex").slice(0, 16);
}

/** The key file at `path`; nothing is read yet. One object a file: it puts changes in order. */
export function nodeKeyFile(path: string): LockableKeyFile {
  return new PemKeyFile(path);
}

class PemKeyFile implements LockableKeyFile {
  readonly path: string;
  readonly #changes = new SerialQueue();
  #unlockKey: string | null = null;

  constructor(path: string) {
    this.path = path;
  }

  saveIdentity(keyPem: string, certificatePem: string): Promise<void> {
    return this.#changes.run(async () => {
      const block = blockPattern.exec(await this.#read())?.[0] ?? "";
      await this.#write(`${keyPem.trim()}\n${certificatePem.trim()}\n${block}`);
    });
  }

  dataKeys(): Promise<DataKeys | null> {
    return this.#changes.run(async () => parseDataKeys(await this.#read(), this.path));
  }

  saveDataKeys(keys: DataKeys | null): Promise<void> {
    return this.#changes.run(async () => {
      const text = await this.#read();
      const exposed = keys === null ? null : exposedIn(text);
      const next = withBlock(text, keys === null ? "" : blockOf(keys, exposed));
      if (text !== next) await this.#write(next);
    });
  }

  isLocked(): Promise<boolean> {
    return this.#changes.run(
      async () => openedText(await this.#readRaw(), this.#unlockKey, this.path) === null,
    );
  }

  text(): Promise<string> {
    return this.#changes.run(() => this.#read());
  }

  unlock(unlockKey: string): Promise<boolean> {
    return this.#changes.run(async () => {
      if (openedText(await this.#readRaw(), unlockKey, this.path) === null) return false;
      this.#unlockKey = unlockKey;
      return true;
    });
  }

  lockWith(unlockKey: string | null): Promise<boolean> {
    return this.#changes.run(async () => {
      if (unlockKey === this.#unlockKey) return false;
      const text = await this.#read();
      const keys = parseDataKeys(text, this.path);
      const before = this.#unlockKey;
      this.#unlockKey = unlockKey;
      try {
        // These data keys are known to everybody who has an old copy of the file and its old key, if it had one.
        const exposed = keys === null || unlockKey === null ? null : dataKeyId(keys.current);
        const next = keys === null ? text : withBlock(text, blockOf(keys, exposed));
        if (text !== "") await this.#write(next);
        return true;
      } catch (error) {
        this.#unlockKey = before;
        throw error;
      }
    });
  }

  isExposed(): Promise<boolean> {
    return this.#changes.run(async () => {
      const text = await this.#read();
      const keys = parseDataKeys(text, this.path);
      return keys !== null && exposedIn(text) === dataKeyId(keys.current);
    });
  }

  forget(): void {
    this.#unlockKey = null;
  }

  async #read(): Promise<string> {
    const text = openedText(await this.#readRaw(), this.#unlockKey, this.path);
    if (text !== null) return text;
    throw failure(
      "unavailable",
      `reading ${this.path}: it is locked; unlock the swarm with \`docker swarm unlock\` first`,
    );
  }

  /** Empty when there is no file. */
  async #readRaw(): Promise<string> {
    try {
      return await readFile(this.path, "utf8");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return "";
      throw failure("internal", `reading ${this.path}: ${errorMessage(error)}`, error);
    }
  }

  async #write(text: string): Promise<void> {
    const key = this.#unlockKey;
    await writeFileAtomic(this.path, key === null ? text : lockedText(text, key));
  }
}

function withBlock(text: string, block: string): string {
  return text.replace(blockPattern, "").replace(/[^\n]$/, "$&\n") + block;
}

/** `exposed`: id of a data key that was once in the file without its present seal. */
function blockOf(keys: DataKeys, exposed: string | null): string {
  const named = (key: Uint8Array): object => ({
    id: dataKeyId(key),
    key: Buffer.from(key).toString("base64"),
  });
  const value = {
    version: 1,
    current: named(keys.current),
    previous: keys.previous === null ? null : named(keys.previous),
    ...(exposed === dataKeyId(keys.current) && { exposed }),
  };
  const body = { sha256: sumOf(value), value };
  const lines = Buffer.from(JSON.stringify(body))
    .toString("base64")
    .replace(/.{64}/g, "$&\n")
    .trimEnd();
  return `-----BEGIN ${BLOCK}-----\n${lines}\n-----END ${BLOCK}-----\n`;
}

/** The id of the data key that `text` says is exposed. The block was checked before, or is about to be. */
function exposedIn(text: string): string | null {
  const body = blockPattern.exec(text)?.[1];
  if (body === undefined) return null;
  try {
    const { value } = JSON.parse(Buffer.from(body, "base64").toString("utf8"));
    return typeof value?.exposed === "string" ? value.exposed : null;
  } catch {
    // Its damage is told by who reads the keys.
    return null;
  }
}

function parseDataKeys(text: string, path: string): DataKeys | null {
  const body = blockPattern.exec(text)?.[1];
  if (body === undefined) {
    if (text.includes(BLOCK)) throw damaged(path, "their block is cut");
    return null;
  }
  let outer: { readonly sha256?: unknown; readonly value?: unknown } | null;
  try {
    outer = JSON.parse(Buffer.from(body, "base64").toString("utf8"));
  } catch (error) {
    throw damaged(path, errorMessage(error));
  }
  if (
    typeof outer?.value !== "object" ||
    outer.value === null ||
    outer.sha256 !== sumOf(outer.value)
  ) {
    throw damaged(path, "their checksum does not match");
  }
  const parsed = outer.value as {
    readonly version?: unknown;
    readonly current?: unknown;
    readonly previous?: unknown;
  };
  if (parsed.version !== 1) throw damaged(path, "they are of another version than 1");
  const previous = parsed.previous ?? null;
  return {
    current: keyFrom(parsed.current, path),
    previous: previous === null ? null : keyFrom(previous, path),
  };
}

function sumOf(value: unknown): string {
  return createHash("sha256").update(JSON.stringify(value)).digest("hex");
}

function keyFrom(value: unknown, path: string): Uint8Array {
  const { id, key } = (value ?? {}) as { id?: unknown; key?: unknown };
  const bytes = typeof key === "string" ? new Uint8Array(Buffer.from(key, "base64")) : null;
  if (bytes?.length !== DATA_KEY_BYTES || id !== dataKeyId(bytes)) {
    throw damaged(path, `data key ${typeof id === "string" ? id : "?"} is not what its id says`);
  }
  return bytes;
}

function damaged(path: string, why: string): Error {
  return failure(
    "internal",
    `reading the data keys in ${path}: ${why}; without them this node's raft log cannot be read. Restore the file from a backup of this node`,
  );
}
