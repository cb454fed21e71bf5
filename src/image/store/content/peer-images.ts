/**
 * Fetches images from other nodes of the cluster. Any node may send a blob, because every blob is
 * verified against its digest.
 */
import type { IncomingMessage } from "node:http";
import { getBlob } from "../../../io/cluster/client.ts";
import type { TlsIdentity } from "../../../io/cluster/listener.ts";
import { readBytes } from "../../../io/http-client/read.ts";
import { abortable } from "../../../lib/abortable.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { CopyKind } from "../../../model/disk-reserve.ts";
import { type Digest, isDigest } from "../../../specs/image/content-store.ts";
import { manifestKind, parseOciManifest } from "../../../specs/image/manifest.ts";
import type { BlobSource, Descriptor } from "../../../specs/image/registry.ts";
import { getNamedAt } from "../../../specs/image/tag-meaning.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { computeDigest } from "./content-store.ts";
import { SourceBusy } from "./retry-transfer.ts";

/** Maximum size of a manifest, in bytes. */
export const manifestBytesMax: number = 4 * 1024 * 1024;
/**
 * Maximum size of a blob that even a busy node sends, so that configurations do not queue behind
 * layers.
 */
const smallBytesMax: number = 1024 * 1024;
/**
 * The delay before a request to a busy node is repeated. `busyTriesMax` limits the number of such
 * requests in one download attempt.
 */
const busyRetryMs = 1_000;
const busyTriesMax = 15;
/**
 * After this many referrals to nodes that do not have the blob, the original source is asked to
 * send it.
 */
const missesMax = 10;
/** Maximum number of holders to contact in one try. */
const holdersMax = 12;

export interface PeerOptions {
  /** Returns the `host:port` of each other node that may have an image. */
  readonly addresses: () => readonly string[];
  readonly identity: () => TlsIdentity;
  /** Returns the port on which this node serves blobs. */
  readonly port: () => string;
  /** Returns the `host:port` at which it serves them in the mesh, or null. */
  readonly meshAddress?: () => string | null;
  /** Receives the error of a node that has the image, but cannot send it. */
  readonly onRefused?: ((error: ShoalError) => void) | undefined;
  /** Set if the image is fetched only as a second copy. */
  readonly copy?: CopyKind | undefined;
  readonly clock: Clock;
}

/**
 * Yields the nodes that have the image identified by `pinnedDigest`, which is a manifest digest or
 * an image ID. Each result includes the digest of the node's manifest.
 */
export async function* findPeers(
  options: PeerOptions,
  pinnedDigest: Digest,
  signal: AbortSignal,
): AsyncIterable<{ readonly digest: Digest; readonly source: BlobSource }> {
  for (const address of options.addresses()) {
    const source = new PeerSource(options, address);
    try {
      const bytes = await source.fetchManifestBytes(pinnedDigest, signal, true);
      // A node that is still pulling the image answers an image ID with the configuration.
      manifestKind(bytes, "", "its manifest");
      const digest = computeDigest(bytes);
      // For an image ID, the node responds with a manifest that references it.
      const matchesPin =
        digest === pinnedDigest ||
        parseOciManifest(bytes, "its manifest").config.digest === pinnedDigest;
      if (matchesPin) yield { digest, source };
    } catch (error) {
      signal.throwIfAborted();
      // Try the next node.
      if (!(error instanceof ShoalError)) throw error;
      if (error.code === "invalid") options.onRefused?.(error);
    }
  }
}

/**
 * Looks up an image by name and platform on all nodes. Returns the newest match, or null if no node
 * has it.
 */
export async function findImageByName(
  options: PeerOptions,
  name: string,
  platform: string,
  signal: AbortSignal,
): Promise<NamedImage | null> {
  const path = `?${new URLSearchParams({ name, platform })}`;
  const queryNode = async (address: string): Promise<NamedImage | null> => {
    try {
      const response = await getBlob(address, options.identity(), path, signal);
      if (!("blob" in response)) return null;
      const bytes = await readBytes(response.blob, manifestBytesMax, `${name} of ${address}`);
      return JSON.parse(new TextDecoder().decode(bytes)) as NamedImage;
    } catch (error) {
      signal.throwIfAborted();
      // Another node may have the image.
      if (!(error instanceof ShoalError)) throw error;
      return null;
    }
  };
  return newestImage(await Promise.all(options.addresses().map(queryNode)));
}

/** Returns the image that got the name last, or null if there is none. */
export function newestImage(images: readonly (NamedImage | null)[]): NamedImage | null {
  const matches = images.filter((image) => image !== null);
  const compare = (a: NamedImage, b: NamedImage) =>
    getNamedAt(b) - getNamedAt(a) ||
    Number(a.isCopy ?? false) - Number(b.isCopy ?? false) ||
    (b.createdAt ?? 0) - (a.createdAt ?? 0);
  return matches.sort(compare)[0] ?? null;
}

class PeerSource implements BlobSource {
  readonly #options: PeerOptions;
  readonly #address: string;
  /**
   * Caches manifests, because one generated for an image ID cannot be fetched again by its own
   * digest.
   */
  readonly #manifests = new Map<Digest, Uint8Array>();

  constructor(options: PeerOptions, address: string) {
    this.#options = options;
    this.#address = address;
  }

  async manifest(reference: string, signal: AbortSignal) {
    if (!isDigest(reference)) {
      throw failure(
        "invalid",
        `images must be requested from nodes by digest, not by "${reference}"`,
      );
    }
    const bytes =
      this.#manifests.get(reference) ?? (await this.fetchManifestBytes(reference, signal, false));
    return { descriptor: { mediaType: "", digest: reference, size: bytes.length }, bytes };
  }

  async blob({ digest, size }: Descriptor, offset: number, signal: AbortSignal) {
    const query = { offset: String(offset), ...(size <= smallBytesMax && { small: "1" }) };
    return await this.#open(digest, query, signal);
  }

  /** Fetches a manifest. If `acceptsImageId` is set, `digest` may also be an image ID. */
  async fetchManifestBytes(
    digest: Digest,
    signal: AbortSignal,
    acceptsImageId: boolean,
  ): Promise<Uint8Array> {
    const { copy } = this.#options;
    const query = { small: "1", ...(acceptsImageId && { manifest: "1" }), ...(copy && { copy }) };
    const response = await this.#open(digest, query, signal);
    const bytes = await readBytes(response, manifestBytesMax, `${digest} of ${this.#address}`);
    this.#manifests.set(computeDigest(bytes), bytes);
    return bytes;
  }

  /** Requests a blob from the node, following its referrals and retrying while it is busy. */
  async #open(
    digest: Digest,
    query: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<IncomingMessage> {
    const { identity, port, clock } = this.#options;
    const mesh = this.#options.meshAddress?.();
    const path = `${digest}?${new URLSearchParams({ ...query, port: port(), ...(mesh && { mesh }) })}`;
    let misses = 0;
    for (let tries = 0; tries < busyTriesMax; tries++) {
      const refer = misses < missesMax ? "&refer" : "";
      const response = await getBlob(this.#address, identity(), path + refer, signal);
      if ("blob" in response) return response.blob;
      const holderResult =
        response.holders.length > 0
          ? await this.#fetchFromHolders(response.holders, path, signal)
          : "busy";
      if (typeof holderResult !== "string") return holderResult;
      if (holderResult === "missing") misses++;
      if (holderResult === "unreachable") misses = missesMax;
      const wait = new Promise<void>((resolve) =>
        clock.wakeAt(after(clock.now(), busyRetryMs), resolve),
      );
      await abortable(wait, signal);
    }
    throw new SourceBusy(`${this.#address} is busy sending images to other nodes`);
  }

  /**
   * Requests the blob from the given holders and from any nodes that they refer to. On failure,
   * returns "busy" if any holder was busy, otherwise "missing" if any lacked the blob, otherwise
   * "unreachable".
   */
  async #fetchFromHolders(
    initialHolders: readonly string[],
    path: string,
    signal: AbortSignal,
  ): Promise<IncomingMessage | "busy" | "missing" | "unreachable"> {
    const holders = new Set(initialHolders);
    let reason: "busy" | "missing" | "unreachable" = "unreachable";
    for (const holder of holders) {
      try {
        const response = await getBlob(holder, this.#options.identity(), path, signal);
        if ("blob" in response) return response.blob;
        reason = "busy";
        for (const next of response.holders) if (holders.size < holdersMax) holders.add(next);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        if (error.code === "not-found" && reason !== "busy") reason = "missing";
      }
    }
    return reason;
  }
}
