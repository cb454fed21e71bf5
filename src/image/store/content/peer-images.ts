/** Images from other nodes of the cluster: any of them may send the bytes, since each is checked by its digest. */
import type { IncomingMessage } from "node:http";
import { getBlob } from "../../../io/cluster/client.ts";
import type { TlsIdentity } from "../../../io/cluster/listener.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { type Digest, isDigest } from "../../format/content-store.ts";
import { parseOciManifest } from "../../format/manifest.ts";
import type { BlobSource, Descriptor } from "../../format/registry.ts";
import { readBytes } from "../../registry-client/http/read.ts";
import { abortable } from "./abortable.ts";
import { digestOf } from "./content-store.ts";
import { SourceBusy } from "./persist.ts";

/** Largest manifest, in bytes. */
const manifestBytesMax: number = 4 * 1024 * 1024;
/** Bytes of a blob that a busy node sends all the same: a configuration must not wait behind layers. */
const smallBytesMax: number = 1024 * 1024;
/** Wait before a node that sends to others is asked again, and how often that is done in one attempt. */
const busyMs = 1_000;
const busyTriesMax = 15;
/** Tries in which the named holders do not have the blob, before their source has to send it itself. */
const missesMax = 10;
/** Holders that are asked in one try. */
const holdersMax = 12;

export interface PeerOptions {
  /** `host:port` of nodes that may have an image, this one not among them. */
  readonly addresses: () => readonly string[];
  readonly identity: () => TlsIdentity;
  /** Where others reach this node's blobs. */
  readonly port: () => string;
  readonly clock: Clock;
}

/** The nodes that have the image which `pin` names, by its manifest or by its id; each with the digest of its manifest. */
export async function* findPeers(
  options: PeerOptions,
  pin: Digest,
  signal: AbortSignal,
): AsyncIterable<{ readonly digest: Digest; readonly source: BlobSource }> {
  for (const address of options.addresses()) {
    const source = new PeerSource(options, address);
    try {
      const bytes = await source.read(pin, signal, true);
      const digest = digestOf(bytes);
      // Asked for an image's id, a node answers with the manifest that leads to it.
      const leads = digest === pin || parseOciManifest(bytes, "its manifest").config.digest === pin;
      if (leads) yield { digest, source };
    } catch (error) {
      signal.throwIfAborted();
      // The next one may have it.
      if (!(error instanceof ShoalError)) throw error;
    }
  }
}

/** The image that the nodes have by a name, for `platform`: where they differ the one that was made last. Null: none has one. */
export async function findNamed(
  options: PeerOptions,
  name: string,
  platform: string,
  signal: AbortSignal,
): Promise<NamedImage | null> {
  const path = `?${new URLSearchParams({ name, platform })}`;
  const ask = async (address: string): Promise<NamedImage | null> => {
    try {
      const answer = await getBlob(address, options.identity(), path, signal);
      if (!("blob" in answer)) return null;
      const bytes = await readBytes(answer.blob, manifestBytesMax, `${name} of ${address}`);
      return JSON.parse(new TextDecoder().decode(bytes)) as NamedImage;
    } catch (error) {
      signal.throwIfAborted();
      // Another one may have it.
      if (!(error instanceof ShoalError)) throw error;
      return null;
    }
  };
  return newestOf(await Promise.all(options.addresses().map(ask)));
}

/** The image that was made last; null where there is none. */
export function newestOf(images: readonly (NamedImage | null)[]): NamedImage | null {
  const found = images.filter((image) => image !== null);
  return found.sort((a, b) => (b.createdAt ?? 0) - (a.createdAt ?? 0))[0] ?? null;
}

class PeerSource implements BlobSource {
  readonly #options: PeerOptions;
  readonly #address: string;
  /** Manifests are made for who asks by an image's id, so they are kept. */
  readonly #manifests = new Map<Digest, Uint8Array>();

  constructor(options: PeerOptions, address: string) {
    this.#options = options;
    this.#address = address;
  }

  async manifest(reference: string, signal: AbortSignal) {
    if (!isDigest(reference)) {
      throw failure("invalid", `nodes know images by digest, not by "${reference}"`);
    }
    const bytes = this.#manifests.get(reference) ?? (await this.read(reference, signal, false));
    return { descriptor: { mediaType: "", digest: reference, size: bytes.length }, bytes };
  }

  async blob({ digest, size }: Descriptor, offset: number, signal: AbortSignal) {
    const query = { offset: String(offset), ...(size <= smallBytesMax && { small: "1" }) };
    return await this.#open(digest, query, signal);
  }

  /** With `pinned` the manifest that leads to the image. */
  async read(digest: Digest, signal: AbortSignal, pinned: boolean): Promise<Uint8Array> {
    const query = { small: "1", ...(pinned && { manifest: "1" }) };
    const response = await this.#open(digest, query, signal);
    const bytes = await readBytes(response, manifestBytesMax, `${digest} of ${this.#address}`);
    this.#manifests.set(digestOf(bytes), bytes);
    return bytes;
  }

  /** Asks the node; while it is busy or refers to others, those that it names. */
  async #open(
    digest: Digest,
    query: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<IncomingMessage> {
    const { identity, port, clock } = this.#options;
    const path = `${digest}?${new URLSearchParams({ ...query, port: port() })}`;
    let misses = 0;
    for (let tries = 0; tries < busyTriesMax; tries++) {
      const refer = misses < missesMax ? "&refer" : "";
      const first = await getBlob(this.#address, identity(), path + refer, signal);
      if ("blob" in first) return first.blob;
      const other =
        first.holders.length > 0 ? await this.#fromHolders(first.holders, path, signal) : "busy";
      if (typeof other !== "string") return other;
      if (other === "missing") misses++;
      if (other === "unreachable") misses = missesMax;
      const wait = new Promise<void>((resolve) =>
        clock.wakeAt(after(clock.now(), busyMs), resolve),
      );
      await abortable(wait, signal);
    }
    throw new SourceBusy(`${this.#address} is busy sending images to other nodes`);
  }

  /** Asks these nodes, and those that the busy ones name. Without the blob it answers the most hopeful reason. */
  async #fromHolders(
    named: readonly string[],
    path: string,
    signal: AbortSignal,
  ): Promise<IncomingMessage | "busy" | "missing" | "unreachable"> {
    const holders = new Set(named);
    let reason: "busy" | "missing" | "unreachable" = "unreachable";
    for (const holder of holders) {
      try {
        const answer = await getBlob(holder, this.#options.identity(), path, signal);
        if ("blob" in answer) return answer.blob;
        reason = "busy";
        for (const next of answer.holders) if (holders.size < holdersMax) holders.add(next);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        if (error.code === "not-found" && reason !== "busy") reason = "missing";
      }
    }
    return reason;
  }
}
