/**
 * The interface for encrypting the Raft log at rest, with a current key and, during a rotation, a
 * previous key.
 */
import type { Steps } from "../../lib/steps.ts";

/** A data key that encrypts (seals) and decrypts (opens) records. */
export interface LogKey {
  /**
   * The key's ID as 16 hexadecimal digits, stored in plaintext next to the encrypted data. It is
   * never all zeros, which means "not encrypted".
   */
  readonly id: string;
  /** The number of bytes that encryption adds. */
  readonly overheadBytes: number;
  /**
   * Encrypts `plaintext` into `output`, which must have `plaintext.length + overheadBytes` bytes
   * and is overwritten. `associatedData` is authenticated but not encrypted. A nonce is never
   * reused with the same key.
   */
  seal(plaintext: Uint8Array, associatedData: Uint8Array, output: Uint8Array): void;
  /** Like `seal`, for a large plaintext that consists of `parts`. */
  sealInSteps(parts: readonly Uint8Array[], associatedData: Uint8Array, output: Uint8Array): Steps;
  /**
   * Decrypts the data. Returns null if it was not encrypted with this key and this associated data.
   */
  open(sealed: Uint8Array, associatedData: Uint8Array): Uint8Array | null;
}

/** The data keys of one node. */
export interface LogCipher {
  /** The path of the key file, for use in messages. */
  readonly keyFilePath: string;
  /** The IDs of the keys in the key file. */
  readonly keyIds: readonly string[];
  /** The key that encrypts all new data. */
  readonly current: LogKey;
  /**
   * The key for data that was encrypted before the last `rotate`, or null if no such data remains.
   */
  readonly previous: LogKey | null;
  /**
   * Saves the current key durably if it is new. Called after existing data has been read and before
   * anything is encrypted.
   */
  ensureSaved(): Promise<void>;
  /**
   * Creates and durably saves a new current key. The old one becomes the previous key. Must not be
   * called while a previous key exists.
   */
  rotate(): Promise<void>;
  /** Durably deletes the previous key once no data is encrypted with it. */
  deletePreviousKey(): Promise<void>;
}

/**
 * Finds a key by ID. Returns null for a null ID, which means unencrypted data, and undefined if the
 * key is not available.
 */
export function findKey(cipher: LogCipher | null, id: string | null): LogKey | null | undefined {
  if (id === null) return null;
  if (cipher?.current.id === id) return cipher.current;
  return cipher?.previous?.id === id ? cipher.previous : undefined;
}
