/**
 * Downloads blobs from a registry or another node. Concurrent requests share one download,
 * interrupted downloads are resumed, and a blob is stored only if its size and digest match.
 */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { listManagedEntries } from "../../../io/files/own-files.ts";
import { abortable } from "../../../lib/abortable.ts";
import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { type ContentStore, type Digest, digestHex } from "../../../specs/image/content-store.ts";
import type { BlobSource, Descriptor } from "../../../specs/image/registry.ts";
import { retryTransfer } from "./retry-transfer.ts";

/** The default number of concurrent downloads. */
const defaultDownloadsMax = 3;
/** An attempt is abandoned if the source sends nothing for this long. */
const idleTimeoutMs = 30_000;
/** How long a partial download is kept for the next pull. */
export const partialRetentionMs: number = 24 * 3_600_000;

export interface FetchState {
  readonly status: "waiting" | "downloading" | "retrying" | "verifying" | "complete";
  /** The bytes downloaded so far. For "retrying", the seconds until the next attempt. */
  readonly current: number;
}
export interface FetchOptions {
  /** The directory for partial downloads, which are named `HEX.part`. */
  readonly directory: string;
  readonly content: ContentStore;
  readonly clock: Clock;
  readonly random: Random;
  /** Maximum number of concurrent downloads on the node (dockerd's max-concurrent-downloads). */
  readonly downloadsMax?: number | undefined;
}

interface Download {
  readonly done: Promise<void>;
  readonly controller: AbortController;
  readonly listeners: Set<(state: FetchState) => void>;
  lastState: FetchState;
}
/**
 * Processes a downloaded file, and returns true if that also verified its digest. Throws "invalid"
 * on a mismatch.
 */
export type Verify = (file: string) => Promise<boolean>;

/**
 * A partial download and its running hash. The hash is null if a `Verify` function checks the
 * digest instead.
 */
interface PartialBlob {
  hash: Hash | null;
  size: number;
  /** True if the bytes came from more than one response. */
  isResumed: boolean;
}

export class BlobFetcher {
  readonly #options: FetchOptions;
  readonly #downloads = new Map<Digest, Download>();
  readonly #slots: Semaphore;

  constructor(options: FetchOptions) {
    this.#options = options;
    this.#slots = new Semaphore(options.downloadsMax ?? defaultDownloadsMax);
  }

  async open(): Promise<void> {
    await makeDirectories(this.#options.directory, 0o700);
  }

  /** Removes partial downloads that have not been written to since `beforeMs`. */
  async removeExpired(beforeMs: number): Promise<void> {
    const { directory } = this.#options;
    for (const name of await listManagedEntries(directory, "images/incoming")) {
      const path = join(directory, name);
      if ((await stat(path)).mtimeMs < beforeMs) await rm(path, { force: true });
    }
  }

  /**
   * Downloads a blob into the content store. The digest is checked by `verify` or by the fetcher.
   * If the blob is already being downloaded, the caller joins that download.
   */
  async fetch(
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    onProgress: (state: FetchState) => void,
    verify: Verify | null = null,
  ): Promise<void> {
    while (!this.#options.content.has(descriptor.digest)) {
      signal.throwIfAborted();
      const existingDownload = this.#downloads.get(descriptor.digest);
      const download = existingDownload ?? this.#start(descriptor, source, verify);
      download.listeners.add(onProgress);
      onProgress(download.lastState);
      try {
        await abortable(download.done, signal);
      } catch (error) {
        // If another caller's download failed or was aborted, retry with this caller's source.
        if (existingDownload === undefined || signal.aborted) throw error;
      } finally {
        download.listeners.delete(onProgress);
        if (download.listeners.size === 0) download.controller.abort(signal.reason);
      }
    }
  }

  /** Returns true if the blob has been downloaded completely and is being verified. */
  verifies(digest: Digest): boolean {
    return this.#downloads.get(digest)?.lastState.status === "verifying";
  }

  /**
   * Removes the partial downloads of the blobs in `digests` to free disk space. Downloads in
   * progress are kept.
   */
  async discard(digests: readonly Digest[]): Promise<void> {
    for (const digest of digests) {
      if (!this.#downloads.has(digest)) await rm(this.#path(digest), { force: true });
    }
  }

  #path(digest: Digest): string {
    return join(this.#options.directory, `${digestHex(digest)}.part`);
  }

  #start(descriptor: Descriptor, source: BlobSource, verify: Verify | null): Download {
    const controller = new AbortController();
    const listeners = new Set<(state: FetchState) => void>();
    const onProgress = (state: FetchState) => {
      download.lastState = state;
      for (const listener of listeners) listener(state);
    };
    const done = Promise.resolve()
      .then(() => this.#download(descriptor, source, controller.signal, onProgress, verify))
      .finally(() => this.#downloads.delete(descriptor.digest));
    done.catch(() => {});
    const status = this.#slots.isExhausted ? "waiting" : "downloading";
    const lastState: FetchState = { status, current: 0 };
    const download: Download = { done, controller, listeners, lastState };
    this.#downloads.set(descriptor.digest, download);
    return download;
  }

  async #download(
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    onProgress: (state: FetchState) => void,
    verify: Verify | null,
  ): Promise<void> {
    const path = this.#path(descriptor.digest);
    let release = await this.#slots.acquire(signal);
    try {
      let partial = await loadPartial(path, descriptor, verify === null, signal);
      for (let restarted = false; ; restarted = true) {
        await this.#downloadWithRetries(path, partial, descriptor, source, signal, onProgress);
        // Let another download start while this blob is verified.
        release();
        onProgress({ status: "verifying", current: descriptor.size });
        try {
          if (verify === null || !(await verify(path)))
            await checkDigest(path, partial, descriptor);
          await this.#options.content.adopt(path, descriptor.digest);
          onProgress({ status: "complete", current: descriptor.size });
          return;
        } catch (error) {
          const isCorrupt = error instanceof ShoalError && error.code === "invalid";
          if (isCorrupt) await rm(path, { force: true });
          if (!isCorrupt || !partial.isResumed || restarted) throw error;
          partial = emptyPartial(verify === null);
          release = await this.#slots.acquire(signal);
        }
      }
    } finally {
      release();
    }
  }

  /** Retries until all bytes have been downloaded. */
  async #downloadWithRetries(
    path: string,
    partial: PartialBlob,
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    onProgress: (state: FetchState) => void,
  ): Promise<void> {
    const { clock, random } = this.#options;
    await retryTransfer(
      { clock, random, signal },
      (seconds) => onProgress({ status: "retrying", current: seconds }),
      () => partial.size,
      async () => {
        partial.isResumed = partial.size > 0;
        await this.#attempt(path, partial, descriptor, source, signal, onProgress);
      },
    );
  }

  /** Downloads the missing bytes. Throws "unavailable" if the response ends early. */
  async #attempt(
    path: string,
    partial: PartialBlob,
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    onProgress: (state: FetchState) => void,
  ): Promise<void> {
    const { digest, size } = descriptor;
    onProgress({ status: "downloading", current: partial.size });
    if (partial.size === size && size > 0) return;
    const idleTimer = this.#startIdleTimer(digest, source.limitsFirstByte === true, signal);
    const file = await open(path, partial.size === 0 ? "w" : "r+", 0o600);
    try {
      const request = source.blob(descriptor, partial.size, idleTimer.signal);
      const bytes = await wrapSourceErrors(abortable(request, idleTimer.signal), digest);
      const chunks = bytes[Symbol.asyncIterator]();
      try {
        for (;;) {
          const next = await wrapSourceErrors(abortable(chunks.next(), idleTimer.signal), digest);
          if (next.done === true) break;
          idleTimer.heard();
          if (partial.size + next.value.byteLength > size) {
            throw failure("invalid", `blob ${digest} is longer than the expected ${size} bytes`);
          }
          await writeAll(file, next.value, partial.size);
          partial.hash?.update(next.value);
          partial.size += next.value.byteLength;
          onProgress({ status: "downloading", current: partial.size });
        }
      } finally {
        // Not awaited, because a stalled source would block this call as well.
        chunks.return?.()?.catch(() => {});
      }
    } finally {
      idleTimer.end();
      await file.close();
    }
    if (partial.size < size) {
      throw failure("unavailable", `blob ${digest} ended after ${partial.size} of ${size} bytes`);
    }
  }

  /**
   * Starts a timer whose signal aborts when the source is idle for too long or when `signal`
   * aborts. If `startsAtFirstByte` is true, the timer starts when the first byte arrives.
   */
  #startIdleTimer(digest: Digest, startsAtFirstByte: boolean, signal: AbortSignal) {
    const clock = monotonic(this.#options.clock);
    const timeout = new AbortController();
    let lastDataAt = clock.now();
    let cancelTimer = () => {};
    const checkIdle = () => {
      const deadline = after(lastDataAt, idleTimeoutMs);
      if (clock.now() < deadline) cancelTimer = clock.wakeAt(deadline, checkIdle);
      else {
        const seconds = idleTimeoutMs / 1000;
        timeout.abort(failure("unavailable", `blob ${digest}: no data received for ${seconds} s`));
      }
    };
    let isWatching = !startsAtFirstByte;
    if (isWatching) checkIdle();
    return {
      signal: AbortSignal.any([signal, timeout.signal]),
      heard: () => {
        lastDataAt = clock.now();
        if (!isWatching) checkIdle();
        isWatching = true;
      },
      end: () => cancelTimer(),
    };
  }
}

function emptyPartial(computesHash: boolean): PartialBlob {
  return { hash: computesHash ? createHash("sha256") : null, size: 0, isResumed: false };
}

/** Loads the partial download that an earlier pull left, if any. */
async function loadPartial(
  path: string,
  descriptor: Descriptor,
  computesHash: boolean,
  signal: AbortSignal,
): Promise<PartialBlob> {
  const info = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw error;
  });
  const partial = emptyPartial(computesHash);
  if (info === null || info.size === 0 || info.size > descriptor.size) return partial;
  if (partial.hash !== null) await hashFile(path, partial.hash, signal);
  return { ...partial, size: info.size, isResumed: true };
}

async function hashFile(path: string, hash: Hash, signal?: AbortSignal): Promise<void> {
  for await (const chunk of createReadStream(path, signal && { signal })) hash.update(chunk);
}

async function checkDigest(
  path: string,
  partial: PartialBlob,
  { digest }: Descriptor,
): Promise<void> {
  const hash = partial.hash ?? createHash("sha256");
  if (partial.hash === null) await hashFile(path, hash);
  const actualDigest = `sha256:${hash.digest("hex")}`;
  if (actualDigest === digest) return;
  throw failure(
    "invalid",
    `filesystem layer verification failed for digest ${digest}: got ${actualDigest}`,
  );
}

async function writeAll(file: FileHandle, bytes: Uint8Array, offset: number): Promise<void> {
  // Loop, because a nearly full disk causes a short write before it causes an error.
  for (let done = 0; done < bytes.byteLength;) {
    done += (await file.write(bytes, done, bytes.byteLength - done, offset + done)).bytesWritten;
  }
}

/**
 * Converts a source's errors other than ShoalError to "unavailable", so that they are retried.
 * Local disk errors do not pass through here.
 */
async function wrapSourceErrors<T>(operation: Promise<T>, digest: Digest): Promise<T> {
  try {
    return await operation;
  } catch (error) {
    if (error instanceof ShoalError) throw error;
    throw failure("unavailable", `blob ${digest}: ${errorMessage(error)}`, error);
  }
}
