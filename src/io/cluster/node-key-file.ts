/**
 * The node key file, a PEM file with this node's private key, its certificate and the data keys of
 * its Raft log. Changes are serialized, and each one replaces the whole file. If the swarm has
 * autolock enabled, everything except the certificate is encrypted with the unlock key.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { writeFileAtomic } from "../files/atomic-files.ts";
import { lockText, unlockText } from "./locked-keys.ts";

/** The length of an AES-256 key. */
export const DATA_KEY_BYTES = 32;
const PEM_LABEL = "SHOAL DATA KEYS";
const blockPattern = new RegExp(
  `-----BEGIN ${PEM_LABEL}-----([^-]+)-----END ${PEM_LABEL}-----\\n?`,
);

/** The data keys that encrypt the Raft log and snapshots. */
export interface DataKeys {
  readonly current: Uint8Array;
  /** The key for data written before the last rotation, or null if no such data remains. */
  readonly previous: Uint8Array | null;
}
export interface NodeKeyFile {
  readonly path: string;
  /** Saves the private key and the certificate. The data keys are unchanged. */
  saveIdentity(keyPem: string, certificatePem: string): Promise<void>;
  /**
   * Returns the data keys, or null if the file does not exist or has none. Throws
   * ShoalError("internal"), including the path, if they are corrupt.
   */
  dataKeys(): Promise<DataKeys | null>;
  /**
   * Saves the data keys. Null removes them, which makes the data that they encrypted unreadable.
   */
  saveDataKeys(keys: DataKeys | null): Promise<void>;
}
/**
 * A key file that can be encrypted with an unlock key. While it is locked, methods that need its
 * secrets throw ShoalError("unavailable").
 */
export interface LockableKeyFile extends NodeKeyFile {
  /** Returns true if the file is encrypted and its unlock key has not been provided yet. */
  isLocked(): Promise<boolean>;
  /** Returns the decrypted PEM text with the key and the certificate. */
  text(): Promise<string>;
  /**
   * Provides the unlock key. Returns false and changes nothing if the file is encrypted with a
   * different key.
   */
  unlock(unlockKey: string): Promise<boolean>;
  /**
   * Encrypts the file with `unlockKey`, or removes the encryption if it is null. Returns true if
   * the key has changed.
   */
  lockWith(unlockKey: string | null): Promise<boolean>;
  /**
   * Returns true if the current data key was ever stored without the current unlock key, in which
   * case it must be rotated.
   */
  isExposed(): Promise<boolean>;
  /** Discards the unlock key, because a new file will replace this one. */
  forgetUnlockKey(): void;
}

/**
 * Returns a non-secret ID for a data key. It is derived from the key, so a corrupt key cannot be
 * mistaken for a valid one.
 */
export function dataKeyId(key: Uint8Array): string {
  assert(key.length === DATA_KEY_BYTES, "a data key has 32 bytes");
  return createHash("sha256").update("shoal data key\0").update(key).digest("hex").slice(0, 16);
}

/**
 * Returns a handle to the key file at `path` without reading it. Use only one handle per file,
 * because the handle serializes changes.
 */
export function createNodeKeyFile(path: string): LockableKeyFile {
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
      const exposedKeyId = keys === null ? null : findExposedKeyId(text);
      const next = replaceDataKeysBlock(
        text,
        keys === null ? "" : formatDataKeys(keys, exposedKeyId),
      );
      if (text !== next) await this.#write(next);
    });
  }

  isLocked(): Promise<boolean> {
    return this.#changes.run(
      async () => unlockText(await this.#readRaw(), this.#unlockKey, this.path) === null,
    );
  }

  text(): Promise<string> {
    return this.#changes.run(() => this.#read());
  }

  unlock(unlockKey: string): Promise<boolean> {
    return this.#changes.run(async () => {
      if (unlockText(await this.#readRaw(), unlockKey, this.path) === null) return false;
      this.#unlockKey = unlockKey;
      return true;
    });
  }

  lockWith(unlockKey: string | null): Promise<boolean> {
    return this.#changes.run(async () => {
      if (unlockKey === this.#unlockKey) return false;
      const text = await this.#read();
      const keys = parseDataKeys(text, this.path);
      const previousUnlockKey = this.#unlockKey;
      this.#unlockKey = unlockKey;
      try {
        // The data keys can be read from an old copy of the file, with the old unlock key if there
        // was one. Mark them as exposed.
        const exposedKeyId = keys === null || unlockKey === null ? null : dataKeyId(keys.current);
        const next =
          keys === null ? text : replaceDataKeysBlock(text, formatDataKeys(keys, exposedKeyId));
        if (text !== "") await this.#write(next);
        return true;
      } catch (error) {
        this.#unlockKey = previousUnlockKey;
        throw error;
      }
    });
  }

  isExposed(): Promise<boolean> {
    return this.#changes.run(async () => {
      const text = await this.#read();
      const keys = parseDataKeys(text, this.path);
      return keys !== null && findExposedKeyId(text) === dataKeyId(keys.current);
    });
  }

  forgetUnlockKey(): void {
    this.#unlockKey = null;
  }

  async #read(): Promise<string> {
    const text = unlockText(await this.#readRaw(), this.#unlockKey, this.path);
    if (text !== null) return text;
    throw failure(
      "unavailable",
      `reading ${this.path}: it is locked; unlock the swarm with \`docker swarm unlock\` first`,
    );
  }

  /** Returns the file's raw text, or an empty string if it does not exist. */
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
    await writeFileAtomic(this.path, key === null ? text : lockText(text, key));
  }
}

function replaceDataKeysBlock(text: string, block: string): string {
  return text.replace(blockPattern, "").replace(/[^\n]$/, "$&\n") + block;
}

/**
 * Serializes the data keys as a PEM block. `exposed` is the ID of a key that was once stored
 * without the current unlock key.
 */
function formatDataKeys(keys: DataKeys, exposed: string | null): string {
  const withId = (key: Uint8Array): object => ({
    id: dataKeyId(key),
    key: Buffer.from(key).toString("base64"),
  });
  const value = {
    version: 1,
    current: withId(keys.current),
    previous: keys.previous === null ? null : withId(keys.previous),
    ...(exposed === dataKeyId(keys.current) && { exposed }),
  };
  const body = { sha256: checksum(value), value };
  const lines = Buffer.from(JSON.stringify(body))
    .toString("base64")
    .replace(/.{64}/g, "$&\n")
    .trimEnd();
  return `-----BEGIN ${PEM_LABEL}-----\n${lines}\n-----END ${PEM_LABEL}-----\n`;
}

/**
 * Returns the ID of the data key that is marked as exposed, or null. This function does not
 * validate the block.
 */
function findExposedKeyId(text: string): string | null {
  const body = blockPattern.exec(text)?.[1];
  if (body === undefined) return null;
  try {
    const { value } = JSON.parse(Buffer.from(body, "base64").toString("utf8"));
    return typeof value?.exposed === "string" ? value.exposed : null;
  } catch {
    // A corrupt block is reported when the keys are loaded.
    return null;
  }
}

function parseDataKeys(text: string, path: string): DataKeys | null {
  const body = blockPattern.exec(text)?.[1];
  if (body === undefined) {
    if (text.includes(PEM_LABEL)) throw corruptKeysError(path, "their block is truncated");
    return null;
  }
  let envelope: { readonly sha256?: unknown; readonly value?: unknown } | null;
  try {
    envelope = JSON.parse(Buffer.from(body, "base64").toString("utf8"));
  } catch (error) {
    throw corruptKeysError(path, errorMessage(error));
  }
  if (
    typeof envelope?.value !== "object" ||
    envelope.value === null ||
    envelope.sha256 !== checksum(envelope.value)
  ) {
    throw corruptKeysError(path, "their checksum does not match");
  }
  const parsed = envelope.value as {
    readonly version?: unknown;
    readonly current?: unknown;
    readonly previous?: unknown;
  };
  if (parsed.version !== 1) throw corruptKeysError(path, "their format version is not 1");
  const previous = parsed.previous ?? null;
  return {
    current: parseDataKey(parsed.current, path),
    previous: previous === null ? null : parseDataKey(previous, path),
  };
}

function checksum(value: unknown): string {
  return createHash("sha256").update(JSON.stringify(value)).digest("hex");
}

function parseDataKey(value: unknown, path: string): Uint8Array {
  const { id, key } = (value ?? {}) as { id?: unknown; key?: unknown };
  const bytes = typeof key === "string" ? new Uint8Array(Buffer.from(key, "base64")) : null;
  if (bytes?.length !== DATA_KEY_BYTES || id !== dataKeyId(bytes)) {
    throw corruptKeysError(
      path,
      `data key ${typeof id === "string" ? id : "?"} does not match its ID`,
    );
  }
  return bytes;
}

function corruptKeysError(path: string, reason: string): Error {
  return failure(
    "internal",
    `reading the data keys in ${path}: ${reason}; without them this node's raft log cannot be read. Restore the file from a backup of this node`,
  );
}
