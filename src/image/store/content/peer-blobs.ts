/**
 * Serves image blobs to other nodes by digest. Blobs cannot be listed, so a node can only request
 * digests that it learned from the cluster.
 */

import type { ServerResponse } from "node:http";
import { isMeshAddress } from "../../../features/mesh/model/addresses.ts";
import { waitForDrain } from "../../../io/cluster/drained.ts";
import { readBytes } from "../../../io/http-client/read.ts";
import { after, type Clock, type InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { bracketHost, getHost } from "../../../lib/host-port.ts";
import type { CopyKind } from "../../../model/disk-reserve.ts";
import { type Digest, isDigest } from "../../../specs/image/content-store.ts";
import type { ImageContents, ImageStore } from "../../../specs/image/image-store.ts";
import { getPin, isFromRegistry } from "../../../specs/image/origin.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import type { BlobSource } from "../../../specs/image/registry.ts";
import {
  readImageReference,
  readTag,
  toNameKey,
  toSourceTag,
} from "../../../specs/image/retention.ts";
import { listTaggedImages } from "../../../specs/image/tag-meaning.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { computeDigest } from "./content-store.ts";
import { manifestBytesMax } from "./peer-images.ts";

/**
 * Maximum number of blobs sent concurrently. Further requests are referred to nodes that already
 * have the blob.
 */
const sendsMax = 4;
/**
 * How long a stalled download may hold a send slot. The node resumes from its offset when it
 * retries.
 */
const stalledMsMax = 60_000;
/** Maximum number of blobs whose recipients are tracked. */
const trackedBlobsMax = 1_000;
/**
 * The maximum number of recipients tracked per blob, and the number of them listed in one referral.
 */
const recipientsMax = 50;
const holdersPerReferral = 3;
/**
 * The minimum blob size for referring requests to other nodes. Sending a smaller blob is faster
 * than a referral.
 */
export const referralBytesMin: number = 16 * 1024 * 1024;
/**
 * How long requests are referred to a node after it downloaded a large blob. Later it may have
 * removed the image.
 */
const referralPeriodMs = 120_000;
/** How long an image's blobs are retained after its manifest was requested, unless it is removed. */
const retentionMs = 600_000;

export type PeerStore = Pick<
  ImageStore,
  "holds" | "verifies" | "openBlob" | "find" | "get" | "contents"
>;

interface Recipients {
  /**
   * The `host:port` of each node that downloaded the whole blob from this one, in referral order.
   */
  readonly addresses: string[];
  readonly referUntil: InstantMs;
}

export class PeerBlobs {
  readonly #images: PeerStore;
  readonly #clock: Clock;
  #activeSends = 0;
  readonly #recipients = new Map<Digest, Recipients>();
  readonly #contents = new Map<Digest, Promise<ImageContents>>();

  constructor(images: PeerStore, clock: Clock) {
    this.#images = images;
    this.#clock = clock;
  }

  /**
   * Handles a request from the node at `address`. By default it sends the blob. The query
   * parameters are:
   * - `offset`: the first byte to send.
   * - `manifest`: send the manifest of the image that the digest identifies.
   * - `copy`: that manifest is for a second copy of this `CopyKind`.
   * - `name`: look up a local image by name instead.
   * - `refer`: the client accepts a list of other holders, which spreads the load.
   * - `mesh`: the client's `host:port` in the mesh, which referrals name instead of its source.
   * - `small`: do not wait for a send slot.
   */
  async handleRequest(
    digest: Digest,
    query: URLSearchParams,
    address: string,
    response: ServerResponse,
  ): Promise<void> {
    const name = query.get("name");
    if (name !== null) {
      const image = await this.findByName(name, query.get("platform"));
      response.writeHead(200, { "content-type": "application/json" });
      response.end(JSON.stringify(image));
      return;
    }
    const offset = Number(query.get("offset") ?? 0);
    if (!isDigest(digest) || !Number.isSafeInteger(offset) || offset < 0) {
      throw failure(
        "invalid",
        `invalid blob request: digest ${digest}, offset ${query.get("offset")}`,
      );
    }
    if (query.has("manifest") && this.#images.find(digest)?.id === digest) {
      const copy = (["current", "earlier"] as const).find((kind) => kind === query.get("copy"));
      const manifest = await this.#loadManifest(digest, copy);
      response.writeHead(200).end(manifest);
      return;
    }
    if (!this.#images.holds(digest)) {
      // Verifying a large layer takes a while. A not-found response during that time would send the
      // client back to the original holder.
      if (this.#images.verifies(digest)) return sendBusy(response, []);
      throw failure("not-found", `${digest} is not stored on this node`);
    }
    const port = query.get("port") ?? "";
    const mesh = query.get("mesh") ?? "";
    const requester = isMeshAddress(getHost(mesh)) ? mesh : `${bracketHost(address)}:${port}`;
    const recipients = this.#recipients.get(digest);
    const shouldRefer =
      query.has("refer") &&
      recipients !== undefined &&
      this.#clock.now() < recipients.referUntil &&
      !recipients.addresses.includes(requester);
    if (shouldRefer || (this.#activeSends >= sendsMax && !query.has("small"))) {
      const holders = recipients?.addresses.splice(0, holdersPerReferral) ?? [];
      // Move the listed holders to the back, so that referrals rotate.
      recipients?.addresses.push(...holders);
      return sendBusy(response, holders);
    }
    this.#activeSends++;
    let size = offset;
    try {
      const bytes = await this.#images.openBlob(digest, offset);
      response.writeHead(200, { "content-type": "application/octet-stream" });
      response.flushHeaders();
      response.setTimeout(stalledMsMax, () => response.destroy());
      for await (const chunk of bytes) {
        if (response.destroyed) return;
        size += chunk.byteLength;
        if (!response.write(chunk)) await waitForDrain(response);
      }
      response.end();
    } finally {
      this.#activeSends--;
    }
    if (/^\d{1,5}$/.test(port)) this.#recordRecipient(digest, requester, size);
  }

  /** Looks up a local image by name. Rejects with "not-found". */
  async findByName(name: string, platform: string | null): Promise<NamedImage> {
    const copy = await this.#findCopy(name, platform);
    if (copy !== null) return copy;
    const image = await this.#images.get(name, platform);
    const reference = parseReference(name);
    const isOwn = !isFromRegistry(image, reference);
    const namedAt =
      reference.digest === null ? image.tagTimes?.[readTag(reference) ?? ""] : undefined;
    const pin = getPin(image, reference);
    return {
      id: image.id,
      createdAt: image.createdAt,
      ...(namedAt !== undefined && { namedAt }),
      isOwn,
      pin,
    };
  }

  /** Reads an image of this node as another node would. Returns null if it lacks that manifest or image ID. */
  async openLocally(
    digest: Digest,
  ): Promise<{ readonly digest: Digest; readonly source: BlobSource } | null> {
    const images = this.#images;
    const isImageId = images.find(digest)?.id === digest;
    if (!isImageId && !images.holds(digest)) return null;
    const read = async (one: Digest) =>
      await readBytes(await images.openBlob(one, 0), manifestBytesMax, one);
    const root = isImageId ? await this.#loadManifest(digest) : await read(digest);
    const rootDigest = computeDigest(root);
    const source: BlobSource = {
      async manifest(reference) {
        const bytes = reference === rootDigest ? root : await read(reference);
        return { descriptor: { mediaType: "", digest: reference, size: bytes.length }, bytes };
      },
      blob: (descriptor, offset) => images.openBlob(descriptor.digest, offset),
    };
    return { digest: rootDigest, source };
  }

  /** Finds the copy of an image that has this tag on another node, unless this node's tag is as new. */
  async #findCopy(name: string, platform: string | null): Promise<NamedImage | null> {
    const reference = readImageReference(name);
    const tag = reference?.digest === null ? readTag(reference) : null;
    if (reference === null || tag === null) return null;
    const [last] = listTaggedImages(this.#images, tag);
    if (last?.isCopy !== true) return null;
    const { image, namedAt } = last;
    try {
      await this.#images.get(image.id, platform);
    } catch (error) {
      // This node's own tag may name an image for the platform.
      if (error instanceof ShoalError && error.code === "not-found") return null;
      throw error;
    }
    // A transfer adds a digest of its own, and a deployment with another pin would replace tasks.
    const digest = image.digests
      .map((one) => one.slice(one.indexOf("@") + 1))
      .find((one) => image.tags.includes(toSourceTag(toNameKey(tag, one))));
    const pin = { ...getPin(image, reference), digest: digest ?? image.id };
    return { id: image.id, createdAt: image.createdAt, namedAt, isOwn: true, isCopy: true, pin };
  }

  #recordRecipient(digest: Digest, address: string, size: number): void {
    const others = (this.#recipients.get(digest)?.addresses ?? []).filter(
      (other) => other !== address,
    );
    this.#recipients.delete(digest);
    const [oldest] = this.#recipients.keys();
    if (this.#recipients.size >= trackedBlobsMax && oldest !== undefined)
      this.#recipients.delete(oldest);
    this.#recipients.set(digest, {
      addresses: [address, ...others.slice(0, recipientsMax - 1)],
      referUntil: after(this.#clock.now(), size >= referralBytesMin ? referralPeriodMs : 0),
    });
  }

  /** Returns the image's original manifest, or a generated one that is identical on every node. */
  async #loadManifest(id: Digest, copy?: CopyKind): Promise<Uint8Array> {
    let contents = this.#contents.get(id);
    if (contents === undefined) {
      const evict = () => this.#contents.get(id) === contents && this.#contents.delete(id);
      contents = this.#images.contents(id, evict, copy);
      this.#contents.set(id, contents);
      contents.then(
        ({ release }) =>
          this.#clock.wakeAt(after(this.#clock.now(), retentionMs), () => {
            evict();
            release();
          }),
        evict,
      );
    }
    return getOrCreateManifest(await contents).bytes;
  }
}

function sendBusy(response: ServerResponse, holders: readonly string[]): void {
  response.writeHead(429, { "content-type": "application/json", "retry-after": "1" });
  response.end(JSON.stringify({ holders }));
}

/** Returns the image's original manifest, or generates one for its local blobs. */
function getOrCreateManifest({
  manifest,
  config,
  layers,
}: Pick<ImageContents, "manifest" | "config" | "layers">): NonNullable<ImageContents["manifest"]> {
  if (manifest !== null) return manifest;
  const mediaType = "application/vnd.docker.distribution.manifest.v2+json";
  const blobs = layers.map(({ blob }) => blob);
  const generated = { schemaVersion: 2, mediaType, config, layers: blobs };
  const bytes = new TextEncoder().encode(JSON.stringify(generated));
  return { descriptor: { mediaType, digest: computeDigest(bytes), size: bytes.byteLength }, bytes };
}
