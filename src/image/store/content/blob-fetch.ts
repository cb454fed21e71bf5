/** Blobs that come from a registry or a node: each once at a time, resumed after a cut or a cancelled pull, kept only when size and digest are right. */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, mkdir, open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { ownEntries } from "../../../io/files/own-files.ts";
import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import { failure, messageOf, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { type ContentStore, type Digest, digestHex } from "../../format/content-store.ts";
import type { BlobSource, Descriptor } from "../../format/registry.ts";
import { abortable } from "./abortable.ts";
import { persist } from "./persist.ts";

/** Blobs that come at the same time where nothing else is said. */
const usualDownloadsMax = 3;
/** Longest silence of a source before the attempt is given up. */
const silenceMsMax = 30_000;
/** How long the part of a blob waits for the next pull. */
export const partKeptMs: number = 24 * 3_600_000;

export interface FetchState {
  readonly status: "waiting" | "downloading" | "retrying" | "verifying" | "complete";
  /** Bytes; of "retrying" the seconds until then. */
  readonly current: number;
}
export interface FetchOptions {
  /** Holds `HEX.part`. */
  readonly directory: string;
  readonly content: ContentStore;
  readonly clock: Clock;
  readonly random: Random;
  /** Blobs that come at the same time, on the whole node (dockerd's max-concurrent-downloads). */
  readonly downloadsMax?: number | undefined;
}

interface Download {
  readonly done: Promise<void>;
  readonly controller: AbortController;
  readonly askers: Set<(state: FetchState) => void>;
  last: FetchState;
}
/** Uses a blob's file, and says whether that checked its digest. Throws "invalid" for other bytes. */
export type Verify = (file: string) => Promise<boolean>;

/** The part of a blob that is on disk, and its hash so far: null when another reader checks it. */
interface Part {
  hash: Hash | null;
  size: number;
  /** Its bytes came in more than one answer. */
  pieced: boolean;
}

export class BlobFetcher {
  readonly #options: FetchOptions;
  readonly #downloads = new Map<Digest, Download>();
  readonly #slots: Semaphore;

  constructor(options: FetchOptions) {
    this.#options = options;
    this.#slots = new Semaphore(options.downloadsMax ?? usualDownloadsMax);
  }

  async open(): Promise<void> {
    await mkdir(this.#options.directory, { recursive: true, mode: 0o700 });
  }

  /** Removes parts that nobody came back for. */
  async clean(beforeMs: number): Promise<void> {
    const { directory } = this.#options;
    for (const name of await ownEntries(directory, "images/incoming")) {
      const path = join(directory, name);
      if ((await stat(path)).mtimeMs < beforeMs) await rm(path, { force: true });
    }
  }

  /** Brings the blob into the content store, checked by `verify` or here. Who asks for one that is on its way sees that one's progress. */
  async fetch(
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    tell: (state: FetchState) => void,
    verify: Verify | null = null,
  ): Promise<void> {
    while (!this.#options.content.has(descriptor.digest)) {
      signal.throwIfAborted();
      const current = this.#downloads.get(descriptor.digest);
      const download = current ?? this.#start(descriptor, source, verify);
      download.askers.add(tell);
      tell(download.last);
      try {
        await abortable(download.done, signal);
      } catch (error) {
        // Another's source failed, or the other gave up: the own one may have it.
        if (current === undefined || signal.aborted) throw error;
      } finally {
        download.askers.delete(tell);
        if (download.askers.size === 0) download.controller.abort(signal.reason);
      }
    }
  }

  /** Whether all bytes of the blob are here and being checked. */
  verifies(digest: Digest): boolean {
    return this.#downloads.get(digest)?.last.status === "verifying";
  }

  /** Removes the parts of these blobs: the disk is full. */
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
    const askers = new Set<(state: FetchState) => void>();
    const tell = (state: FetchState) => {
      download.last = state;
      for (const asker of askers) asker(state);
    };
    const done = Promise.resolve()
      .then(() => this.#download(descriptor, source, controller.signal, tell, verify))
      .finally(() => this.#downloads.delete(descriptor.digest));
    done.catch(() => {});
    const status = this.#slots.full ? "waiting" : "downloading";
    const last: FetchState = { status, current: 0 };
    const download: Download = { done, controller, askers, last };
    this.#downloads.set(descriptor.digest, download);
    return download;
  }

  async #download(
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    tell: (state: FetchState) => void,
    verify: Verify | null,
  ): Promise<void> {
    const path = this.#path(descriptor.digest);
    let release = await this.#slots.acquire(signal);
    try {
      let part = await partOf(path, descriptor, verify === null, signal);
      for (let restarted = false; ; restarted = true) {
        await this.#complete(path, part, descriptor, source, signal, tell);
        // Others may come while this one is looked at.
        release();
        tell({ status: "verifying", current: descriptor.size });
        try {
          if (verify === null || !(await verify(path))) await checkDigest(path, part, descriptor);
          await this.#options.content.adopt(path, descriptor.digest);
          tell({ status: "complete", current: descriptor.size });
          return;
        } catch (error) {
          const wrong = error instanceof ShoalError && error.code === "invalid";
          if (wrong) await rm(path, { force: true });
          if (!wrong || !part.pieced || restarted) throw error;
          part = noPart(verify === null);
          release = await this.#slots.acquire(signal);
        }
      }
    } finally {
      release();
    }
  }

  /** Asks until all bytes are there. */
  async #complete(
    path: string,
    part: Part,
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    tell: (state: FetchState) => void,
  ): Promise<void> {
    const { clock, random } = this.#options;
    await persist(
      { clock, random, signal },
      (seconds) => tell({ status: "retrying", current: seconds }),
      () => part.size,
      async () => {
        part.pieced = part.size > 0;
        await this.#attempt(path, part, descriptor, source, signal, tell);
      },
    );
  }

  /** Writes what is missing. Throws "unavailable" when less came. */
  async #attempt(
    path: string,
    part: Part,
    descriptor: Descriptor,
    source: BlobSource,
    signal: AbortSignal,
    tell: (state: FetchState) => void,
  ): Promise<void> {
    const { digest, size } = descriptor;
    tell({ status: "downloading", current: part.size });
    if (part.size === size && size > 0) return;
    const silence = this.#silence(digest, source.limitsFirstByte === true, signal);
    const file = await open(path, part.size === 0 ? "w" : "r+", 0o600);
    try {
      const asked = source.blob(descriptor, part.size, silence.signal);
      const bytes = await ofSource(abortable(asked, silence.signal), digest);
      const chunks = bytes[Symbol.asyncIterator]();
      try {
        for (;;) {
          const next = await ofSource(abortable(chunks.next(), silence.signal), digest);
          if (next.done === true) break;
          silence.heard();
          if (part.size + next.value.byteLength > size) {
            throw failure(
              "invalid",
              `blob ${digest} is longer than the ${size} bytes it should have`,
            );
          }
          await writeAll(file, next.value, part.size);
          part.hash?.update(next.value);
          part.size += next.value.byteLength;
          tell({ status: "downloading", current: part.size });
        }
      } finally {
        // Not awaited: a source that is silent answers this no sooner than the rest.
        chunks.return?.()?.catch(() => {});
      }
    } finally {
      silence.end();
      await file.close();
    }
    if (part.size < size) {
      throw failure("unavailable", `blob ${digest} ended after ${part.size} of ${size} bytes`);
    }
  }

  /** Returns a signal that also aborts when the source is silent for too long. With `startsLater`, the first byte starts the timer. */
  #silence(digest: Digest, startsLater: boolean, signal: AbortSignal) {
    const clock = monotonic(this.#options.clock);
    const quiet = new AbortController();
    let heardAt = clock.now();
    let forget = () => {};
    const watch = () => {
      const until = after(heardAt, silenceMsMax);
      if (clock.now() < until) forget = clock.wakeAt(until, watch);
      else {
        const seconds = silenceMsMax / 1000;
        quiet.abort(failure("unavailable", `blob ${digest}: nothing came for ${seconds} s`));
      }
    };
    let isWatching = !startsLater;
    if (isWatching) watch();
    return {
      signal: AbortSignal.any([signal, quiet.signal]),
      heard: () => {
        heardAt = clock.now();
        if (!isWatching) watch();
        isWatching = true;
      },
      end: () => forget(),
    };
  }
}

function noPart(hashed: boolean): Part {
  return { hash: hashed ? createHash("sha256") : null, size: 0, pieced: false };
}

/** The part of the blob that an earlier pull left. */
async function partOf(
  path: string,
  descriptor: Descriptor,
  hashed: boolean,
  signal: AbortSignal,
): Promise<Part> {
  const info = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw error;
  });
  const part = noPart(hashed);
  if (info === null || info.size === 0 || info.size > descriptor.size) return part;
  if (part.hash !== null) await hashFile(path, part.hash, signal);
  return { ...part, size: info.size, pieced: true };
}

async function hashFile(path: string, hash: Hash, signal?: AbortSignal): Promise<void> {
  for await (const chunk of createReadStream(path, signal && { signal })) hash.update(chunk);
}

async function checkDigest(path: string, part: Part, { digest }: Descriptor): Promise<void> {
  const hash = part.hash ?? createHash("sha256");
  if (part.hash === null) await hashFile(path, hash);
  const found = `sha256:${hash.digest("hex")}`;
  if (found === digest) return;
  throw failure(
    "invalid",
    `filesystem layer verification failed for digest ${digest}: ${found} came`,
  );
}

async function writeAll(file: FileHandle, bytes: Uint8Array, at: number): Promise<void> {
  // A full disk makes a write short before it makes one fail.
  for (let done = 0; done < bytes.byteLength; ) {
    done += (await file.write(bytes, done, bytes.byteLength - done, at + done)).bytesWritten;
  }
}

/** Errors of a source that are no ShoalError count as failed connections, which may pass; the disk's own errors do not. */
async function ofSource<T>(answer: Promise<T>, digest: Digest): Promise<T> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof ShoalError) throw error;
    throw failure("unavailable", `blob ${digest}: ${messageOf(error)}`, error);
  }
}
