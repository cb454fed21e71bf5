/**
 * Fetches images on a manager for nodes that have no route to the registry. A node receives only the
 * manifests and blobs of an image that it has to pull. The manager stores none of them on disk.
 */

import type { ServerResponse } from "node:http";
import { waitForDrain } from "../../io/cluster/drained.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { requireImageOwners, selectLoginsForNode } from "../../manager/control/registry-logins.ts";
import { readRegistryAuth } from "../../model/registry-auth.ts";
import {
  indexDepthMax,
  manifestKind,
  parseIndex,
  parseOciManifest,
} from "../../specs/image/manifest.ts";
import { bestPlatformMatch, normalizePlatform } from "../../specs/image/platform.ts";
import { parseReference, withDefaultTag } from "../../specs/image/reference.ts";
import type { BlobSource, Descriptor } from "../../specs/image/registry.ts";
import type { Store, View } from "../../store/types.ts";
import type { RegistryClient } from "../registry-client/client.ts";
import { lookupMs } from "../registry-client/limits.ts";
import { tryLogins } from "../registry-client/logins.ts";
import { Repository } from "../registry-client/repository.ts";
import type { RelayRequest } from "./relay-source.ts";

/**
 * @limit Images and archives: Layers that a manager pulls for other nodes at a time. Further nodes
 * wait.
 */
const relayedBlobsMax = 16;
/** How long a stalled transfer may hold its slot. The node resumes from its offset. */
const stalledMsMax = 60_000;
/** How long the manifests of a pull are kept, and for how many pulls. */
const resolvedMsMax = 600_000;
const resolvedImagesMax = 32;

export interface PullRelayOptions {
  readonly client: RegistryClient;
  readonly clock: Clock;
  /** Throws ShoalError("unavailable") if this node is not a manager. */
  readonly manager: () => {
    readonly raft: { linearize(): Promise<unknown> };
    readonly store: Pick<Store, "view">;
  };
}

interface ResolvedImage {
  /** The repository, with the credentials that it has accepted. */
  readonly source: BlobSource;
  /** The indexes and the manifest for the node's platform, by tag or digest. */
  readonly manifests: ReadonlyMap<string, Uint8Array>;
  readonly blobs: readonly Descriptor[];
}

export class PullRelay {
  readonly #options: PullRelayOptions;
  readonly #resolved = new Map<
    string,
    { readonly image: Promise<ResolvedImage>; readonly expiresAt: InstantMs }
  >();
  #activeBlobs = 0;

  constructor(options: PullRelayOptions) {
    this.#options = options;
  }

  /** Sends the manifest or blob `reference`. `nodeId` comes from the node's certificate. */
  async handleRequest(
    nodeId: string,
    reference: string,
    query: URLSearchParams,
    response: ServerResponse,
  ): Promise<void> {
    const closed = new AbortController();
    response.once("close", () => closed.abort(failure("unavailable", "the node disconnected")));
    const { request, offset } = parseQuery(query);
    const { raft, store } = this.#options.manager();
    await raft.linearize();
    requireImageOwners(store.view(), nodeId, request);
    const { source, manifests, blobs } = await this.#resolveOnce(store.view(), nodeId, request);
    const isManifest = query.get("relay") === "manifest";
    const manifest = isManifest ? manifests.get(reference) : undefined;
    if (manifest !== undefined) {
      response.writeHead(200).end(manifest);
      return;
    }
    const blob = isManifest ? undefined : blobs.find(({ digest }) => digest === reference);
    if (blob === undefined)
      throw failure("forbidden", `${reference} is not a part of the image ${request.image}`);
    if (this.#activeBlobs >= relayedBlobsMax) {
      response.writeHead(429, { "content-type": "application/json" }).end("{}");
      return;
    }
    this.#activeBlobs++;
    try {
      const bytes = await source.blob(blob, offset, closed.signal);
      response.writeHead(200, { "content-type": "application/octet-stream" }).flushHeaders();
      response.setTimeout(stalledMsMax, () => response.destroy());
      for await (const chunk of bytes) {
        if (response.destroyed) return;
        if (!response.write(chunk)) await waitForDrain(response);
      }
      response.end();
    } finally {
      this.#activeBlobs--;
    }
  }

  /** Resolves an image once for each pull, because registries limit the requests for manifests. */
  #resolveOnce(view: View, nodeId: string, request: RelayRequest): Promise<ResolvedImage> {
    const key = JSON.stringify([nodeId, request]);
    const now = monotonic(this.#options.clock).now();
    const known = this.#resolved.get(key);
    if (known !== undefined && now < known.expiresAt) return known.image;
    const [oldest = ""] = this.#resolved.keys();
    if (this.#resolved.size >= resolvedImagesMax) this.#resolved.delete(oldest);
    const image = this.#resolve(view, nodeId, request);
    this.#resolved.set(key, { image, expiresAt: after(now, resolvedMsMax) });
    image.catch(() => this.#resolved.get(key)?.image === image && this.#resolved.delete(key));
    return image;
  }

  async #resolve(view: View, nodeId: string, request: RelayRequest): Promise<ResolvedImage> {
    const reference = withDefaultTag(parseReference(request.image));
    const [owner] = requireImageOwners(view, nodeId, request);
    const logins = selectLoginsForNode(view, nodeId, request, reference.domain.toLowerCase());
    const timeout = new AbortController();
    const clock = monotonic(this.#options.clock);
    const cancelTimeout = clock.wakeAt(after(clock.now(), lookupMs), () =>
      timeout.abort(failure("unavailable", "the registry did not respond in time")),
    );
    const { signal } = timeout;
    return await tryLogins(
      {
        credentials: readRegistryAuth(owner?.registryAuth ?? null),
        findLogins: async () => logins,
        openRepository: (credentials) =>
          new Repository(this.#options.client, reference, credentials),
        signal,
      },
      (source) =>
        readManifests(
          source,
          reference.digest ?? reference.tag ?? "latest",
          request.platform,
          signal,
        ),
    ).finally(cancelTimeout);
  }
}

/** Follows the indexes to the platform's manifest. If none matches, the node reports that itself. */
async function readManifests(
  source: BlobSource,
  tagOrDigest: string,
  platform: string,
  signal: AbortSignal,
): Promise<ResolvedImage> {
  const [os = "", architecture = "", variant = ""] = platform.split("/");
  const wanted = normalizePlatform({ os, architecture, variant });
  const manifests = new Map<string, Uint8Array>();
  let next: string | undefined = tagOrDigest;
  for (let depth = 0; next !== undefined && depth <= indexDepthMax; depth++) {
    const { bytes, descriptor } = await source.manifest(next, signal);
    const name = `manifest ${descriptor.digest}`;
    manifests.set(next, bytes);
    if (manifestKind(bytes, descriptor.mediaType, name) === "manifest") {
      const { config, layers } = parseOciManifest(bytes, name);
      return { source, manifests, blobs: [config, ...layers] };
    }
    next = bestPlatformMatch(wanted, parseIndex(bytes, name))?.digest;
  }
  return { source, manifests, blobs: [] };
}

function parseQuery(query: URLSearchParams): {
  readonly request: RelayRequest;
  readonly offset: number;
} {
  const [kind, id, image, platform] = ["kind", "id", "image", "platform"].map((name) =>
    query.get(name),
  );
  const offset = Number(query.get("offset") ?? 0);
  if (
    (kind !== "task" && kind !== "volume") ||
    !id ||
    !image ||
    !platform ||
    !Number.isSafeInteger(offset) ||
    offset < 0
  ) {
    throw failure(
      "invalid",
      "a pull through a manager needs a task or volume, an image, a platform and a valid offset",
    );
  }
  return { request: { kind, id, image, platform }, offset };
}
