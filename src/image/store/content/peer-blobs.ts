/** Blobs of images for other nodes, by digest: who knows a digest was told it by the cluster, so nothing is listed. */
import type { ServerResponse } from "node:http";
import { drained } from "../../../io/cluster/drained.ts";
import { after, type Clock, type InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { type Digest, isDigest } from "../../format/content-store.ts";
import type { ImageContents, ImageStore } from "../../format/image-store.ts";
import { isFromRegistry } from "../../format/origin.ts";
import { parseReference } from "../../format/reference.ts";
import { digestOf } from "./content-store.ts";

/** Blobs that are sent at the same time; who asks more is sent to those that have them already. */
const sendsMax = 4;
/** How long a node that reads nothing of a blob keeps its turn. It goes on from there when it asks again. */
const stalledMsMax = 60_000;
/** Blobs of which it is known who took them. */
const takenMax = 1_000;
/** Nodes that are known to have taken one blob, and those that are named to one asker. */
const takersMax = 50;
const takersTold = 3;
/** Bytes from which a blob is worth a referral to a node that took it: a smaller one is sent sooner than that node is asked. */
export const referredBytesMin: number = 16 * 1024 * 1024;
/** How long after a node took a large blob others are referred to it: later it may have removed the image. */
const referredMs = 120_000;
/** How long an image's blobs stay after its manifest was asked for. */
const keptMs = 600_000;

export type PeerStore = Pick<
  ImageStore,
  "holds" | "verifies" | "openBlob" | "find" | "get" | "contents"
>;

interface Takers {
  /** `host:port` of nodes that took the whole blob from here, the next one to be named first. */
  readonly addresses: string[];
  readonly referUntil: InstantMs;
}

export class PeerBlobs {
  readonly #images: PeerStore;
  readonly #clock: Clock;
  #sending = 0;
  readonly #takers = new Map<Digest, Takers>();
  readonly #contents = new Map<Digest, Promise<ImageContents>>();

  constructor(images: PeerStore, clock: Clock) {
    this.#images = images;
    this.#clock = clock;
  }

  /** Writes the blob from `?offset` on; with `?manifest` what leads to the image that the digest pins; with `?name` what that stands for here. With `?refer` the asker takes the names of other holders instead, so that this node does not feed a whole cluster. With `?small` it does not wait for a turn. `address` is the asker's. */
  async answer(
    digest: Digest,
    query: URLSearchParams,
    address: string,
    response: ServerResponse,
  ): Promise<void> {
    const name = query.get("name");
    if (name !== null) {
      const image = await this.named(name, query.get("platform"));
      response.writeHead(200, { "content-type": "application/json" });
      response.end(JSON.stringify(image));
      return;
    }
    const offset = Number(query.get("offset") ?? 0);
    if (!isDigest(digest) || !Number.isSafeInteger(offset) || offset < 0) {
      throw failure("invalid", `${digest} from byte ${query.get("offset")} is no blob`);
    }
    if (query.has("manifest") && this.#images.find(digest)?.id === digest) {
      response.writeHead(200).end(await this.#manifestOf(digest));
      return;
    }
    if (!this.#images.holds(digest)) {
      // Checking a large layer takes long. An asker that heard "not here" meanwhile would go back to the first holder.
      if (this.#images.verifies(digest)) return sendBusy(response, []);
      throw failure("not-found", `${digest} is not here`);
    }
    const port = query.get("port") ?? "";
    const asker = `${address}:${port}`;
    const takers = this.#takers.get(digest);
    const refers =
      query.has("refer") &&
      takers !== undefined &&
      this.#clock.now() < takers.referUntil &&
      !takers.addresses.includes(asker);
    if (refers || (this.#sending >= sendsMax && !query.has("small"))) {
      const holders = takers?.addresses.splice(0, takersTold) ?? [];
      // Asked less the more they were named.
      takers?.addresses.push(...holders);
      return sendBusy(response, holders);
    }
    this.#sending++;
    let size = offset;
    try {
      const bytes = await this.#images.openBlob(digest, offset);
      response.writeHead(200, { "content-type": "application/octet-stream" });
      response.flushHeaders();
      response.setTimeout(stalledMsMax, () => response.destroy());
      for await (const chunk of bytes) {
        if (response.destroyed) return;
        size += chunk.byteLength;
        if (!response.write(chunk)) await drained(response);
      }
      response.end();
    } finally {
      this.#sending--;
    }
    if (/^\d{1,5}$/.test(port)) this.#took(digest, asker, size);
  }

  /** The image that this node has by a name. Rejects not-found. */
  async named(name: string, platform: string | null): Promise<NamedImage> {
    const image = await this.#images.get(name, platform);
    const isOwn = !isFromRegistry(image, parseReference(name));
    return { id: image.id, createdAt: image.createdAt, isOwn };
  }

  #took(digest: Digest, address: string, size: number): void {
    const others = (this.#takers.get(digest)?.addresses ?? []).filter((other) => other !== address);
    this.#takers.delete(digest);
    const [oldest] = this.#takers.keys();
    if (this.#takers.size >= takenMax && oldest !== undefined) this.#takers.delete(oldest);
    this.#takers.set(digest, {
      addresses: [address, ...others.slice(0, takersMax - 1)],
      referUntil: after(this.#clock.now(), size >= referredBytesMin ? referredMs : 0),
    });
  }

  /** Its own where it came with one; the same image has the same everywhere. */
  async #manifestOf(id: Digest): Promise<Uint8Array> {
    let found = this.#contents.get(id);
    if (found === undefined) {
      found = this.#images.contents(id);
      this.#contents.set(id, found);
      const forget = () => this.#contents.delete(id);
      found.then(
        ({ release }) =>
          this.#clock.wakeAt(after(this.#clock.now(), keptMs), () => {
            forget();
            release();
          }),
        forget,
      );
    }
    return manifestOf(await found).bytes;
  }
}

function sendBusy(response: ServerResponse, holders: readonly string[]): void {
  response.writeHead(429, { "content-type": "application/json", "retry-after": "1" });
  response.end(JSON.stringify({ holders }));
}

/** The manifest that an image came with, else one that names its blobs as they are here. */
function manifestOf({
  manifest,
  config,
  layers,
}: Pick<ImageContents, "manifest" | "config" | "layers">): NonNullable<ImageContents["manifest"]> {
  if (manifest !== null) return manifest;
  const mediaType = "application/vnd.docker.distribution.manifest.v2+json";
  const blobs = layers.map(({ blob }) => blob);
  const made = { schemaVersion: 2, mediaType, config, layers: blobs };
  const bytes = new TextEncoder().encode(JSON.stringify(made));
  return { descriptor: { mediaType, digest: digestOf(bytes), size: bytes.byteLength }, bytes };
}
