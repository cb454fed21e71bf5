/** Pulls manifests and blobs from one repository of a registry. */

import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { readBytes, readText } from "../../io/http-client/read.ts";
import { connectionError, type HttpResponse } from "../../io/http-client/transport.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Descriptor, RegistryCredentials } from "../../model/registry.ts";
import { configBytesMax } from "../../specs/dockerfile/image-size.ts";
import { type Digest, isDigest } from "../../specs/image/content-store.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { familiarName, familiarReference, type Reference } from "../../specs/image/reference.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { parseChallenges } from "./challenge.ts";
import type { EndpointResponse, RegistryClient, RegistryRequest } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";
import { RateLimited, toPullError, UnknownImage } from "./errors.ts";
import { manifestBytesMax, responseBytesMax, tagPagesMax, tagsMax } from "./limits.ts";
import { detectMediaType, manifestTypes } from "./media-type.ts";

const manifestHeaders = { accept: manifestTypes.join(", ") };

interface Manifest {
  readonly descriptor: Descriptor;
  readonly bytes: Uint8Array;
}

/** The blobs stored on this node. */
export type LocalBlobs = Pick<ImageStore, "holds" | "openBlob">;

export class Repository implements BlobSource {
  readonly limitsFirstByte = true;
  /** The number of requests made for each blob. */
  readonly #attempts = new Map<string, number>();
  readonly #client: RegistryClient;
  readonly #reference: Reference;
  readonly #credentials: RegistryCredentials | null;
  readonly #localBlobs: LocalBlobs | null;
  /** The remaining endpoints, starting with the one that responded last. */
  #endpoints: readonly Endpoint[] | null = null;

  #wasRefused = false;
  #wasRateLimited = false;

  /** The tag of `reference` is ignored. */
  constructor(
    client: RegistryClient,
    reference: Reference,
    credentials: RegistryCredentials | null,
    localBlobs: LocalBlobs | null = null,
  ) {
    this.#client = client;
    this.#reference = reference;
    this.#credentials = credentials;
    this.#localBlobs = localBlobs;
  }

  /** True if the registry or its token server has refused the credentials, or required some. */
  get wasRefused(): boolean {
    return this.#wasRefused;
  }

  /** True if the client has waited because of a status 429, which then explains a timeout. */
  get wasRateLimited(): boolean {
    return this.#wasRateLimited;
  }

  /** Returns the digest that a tag has now. A registry that answers HEAD sends no manifest for it. */
  async digest(tag: string, signal: AbortSignal): Promise<string> {
    return (await this.#head(tag, signal)) ?? (await this.#download(tag, signal)).descriptor.digest;
  }

  /** A local copy is used only after the registry has confirmed it, and the right to read it. */
  async manifest(reference: string, signal: AbortSignal): Promise<Manifest> {
    let bytes: Uint8Array | null = null;
    let digest: string | null = null;
    if (isDigest(reference)) {
      bytes = await this.#readLocal(reference);
      if (bytes !== null && (await this.#head(reference, signal)) === reference) digest = reference;
    } else if (this.#localBlobs !== null || this.#client.manifests !== null) {
      digest = await this.#head(reference, signal);
      if (digest !== null) bytes = await this.#readLocal(digest);
    }
    if (bytes === null || digest === null) return await this.#download(reference, signal);
    const mediaType = detectMediaType(bytes, familiarName(this.#reference));
    return { descriptor: { mediaType, digest, size: bytes.length }, bytes };
  }

  /** Returns a source for a reader of manifests and configurations, which caches the latter too. */
  forLookups(): BlobSource {
    const readConfig = async (descriptor: Descriptor, signal: AbortSignal) => {
      const local = await this.#readLocal(descriptor.digest, configBytesMax);
      if (local !== null) return local;
      const label = `configuration ${descriptor.digest}`;
      const bytes = await readBytes(await this.blob(descriptor, 0, signal), configBytesMax, label);
      await this.#client.manifests?.put(bytes);
      return bytes;
    };
    return {
      manifest: (reference, signal) => this.manifest(reference, signal),
      blob: async (descriptor, offset, signal) =>
        Readable.from([(await readConfig(descriptor, signal)).subarray(offset)]),
    };
  }

  async #download(reference: string, signal: AbortSignal): Promise<Manifest> {
    const path = `manifests/${reference}`;
    const { response, endpoint } = await this.#requestOrThrow({
      method: "GET",
      path,
      headers: manifestHeaders,
      countsFor: this.#reference.domain,
      signal,
    });
    const displayName = formatReference(this.#reference, reference);
    const bytes = await this.#readBody(response, endpoint, path, manifestBytesMax);
    const digest = `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
    const expectedDigest = isDigest(reference)
      ? reference
      : response.header("docker-content-digest");
    if (
      expectedDigest !== null &&
      expectedDigest !== digest &&
      expectedDigest.startsWith("sha256:")
    ) {
      throw failure(
        "invalid",
        `manifest verification failed for digest ${expectedDigest}: got ${digest}`,
      );
    }
    const mediaType = detectMediaType(bytes, displayName);
    await this.#client.manifests?.put(bytes);
    return { descriptor: { mediaType, digest, size: bytes.length }, bytes };
  }

  /**
   * Returns the digest of a manifest. HEAD does not count toward Docker Hub's pull limit. After an
   * error it returns null, because only the response to a GET includes the reason.
   */
  async #head(reference: string, signal: AbortSignal): Promise<Digest | null> {
    const path = `manifests/${reference}`;
    const { response } = await this.#request({
      method: "HEAD",
      path,
      headers: manifestHeaders,
      signal,
    });
    response.discardBody();
    if (response.status === 429) throw new RateLimited(this.#reference.domain);
    const digest = response.header("docker-content-digest") ?? "";
    return response.status === 200 && isDigest(digest) ? digest : null;
  }

  async #readLocal(digest: string, bytesMax = manifestBytesMax): Promise<Uint8Array | null> {
    if (!isDigest(digest)) return null;
    const cached = (await this.#client.manifests?.get(digest)) ?? null;
    if (cached !== null || !this.#localBlobs?.holds(digest)) return cached;
    return await readBytes(await this.#localBlobs.openBlob(digest, 0), bytesMax, digest);
  }

  async blob(
    descriptor: Descriptor,
    offset: number,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>> {
    const path = `blobs/${descriptor.digest}`;
    const attempt = (this.#attempts.get(descriptor.digest) ?? 0) + 1;
    this.#attempts.set(descriptor.digest, attempt);
    const waitMs = this.#client.blobWaitMs(attempt);
    const fullRequest = { method: "GET", path, waitMs, signal } as const;
    const rangeRequest = { ...fullRequest, headers: { range: `bytes=${offset}-` } };
    let result = await this.#request(offset === 0 ? fullRequest : rangeRequest);
    // If the server rejects the range, request the whole blob.
    if (result.response.status === 416) {
      result.response.discardBody();
      result = await this.#request(fullRequest);
    }
    const { response, endpoint } = await this.#requireSuccess(result, path);
    const isPartial = response.status === 206 && parseRangeStart(response) === offset;
    return streamBody(response, isPartial ? 0 : offset, this.#buildUrl(endpoint, path));
  }

  /** Lists all tags in the registry's order. */
  async tags(signal: AbortSignal): Promise<readonly string[]> {
    const tags: string[] = [];
    let path: string | null = "tags/list?n=1000";
    const pages = new Set<string>();
    while (path !== null) {
      if (pages.has(path) || pages.size === tagPagesMax) {
        throw failure(
          "invalid",
          `listing the tags of ${familiarName(this.#reference)}: the registry's list has not ended after ${pages.size} pages; pull the tags by name`,
        );
      }
      pages.add(path);
      const { response, endpoint } = await this.#requestOrThrow({
        method: "GET",
        path,
        signal,
      });
      const bytes = await this.#readBody(response, endpoint, path, responseBytesMax);
      const page = parseLimitedJson(new TextDecoder().decode(bytes), "the list of tags") as {
        tags?: unknown;
      };
      if (Array.isArray(page.tags)) tags.push(...page.tags.map(String));
      if (tags.length > tagsMax) {
        throw failure("invalid", `${familiarName(this.#reference)} has more than ${tagsMax} tags`);
      }
      const nextLink = /<[^<>]{0,2048}\/tags\/(list\?[^<>]{0,2048})>\s*;\s*rel="?next/.exec(
        response.header("link") ?? "",
      );
      path = nextLink === null ? null : `tags/${nextLink[1]}`;
    }
    return tags;
  }

  async #requestOrThrow(request: RegistryRequest): Promise<EndpointResponse> {
    return await this.#requireSuccess(await this.#request(request), request.path);
  }

  async #request(request: RegistryRequest): Promise<EndpointResponse> {
    this.#endpoints ??= await this.#client.endpoints(this.#reference.domain);
    const { path } = this.#reference;
    const access = { credentials: this.#credentials, scope: `repository:${path}:pull` };
    const onRateLimit = () => {
      this.#wasRateLimited = true;
    };
    const fullRequest = { ...request, path: `/v2/${path}/${request.path}`, onRateLimit };
    const result = await this.#client
      .send(this.#endpoints, fullRequest, access)
      .catch((error: unknown) => {
        this.#wasRefused ||=
          error instanceof ShoalError && ["unauthorized", "forbidden"].includes(error.code);
        throw error;
      });
    this.#endpoints = this.#endpoints.slice(this.#endpoints.indexOf(result.endpoint));
    return result;
  }

  /** Returns a successful response, or rejects with the registry's error. */
  async #requireSuccess(result: EndpointResponse, path: string): Promise<EndpointResponse> {
    const { response, endpoint } = result;
    if (response.status < 400) return result;
    this.#wasRefused ||= response.status === 401 || response.status === 403;
    const text = await readText(response.body, responseBytesMax, this.#buildUrl(endpoint, path));
    const tag = /^manifests\/(.*)$/.exec(path)?.[1] ?? null;
    const pullError = toPullError(
      response.status,
      text,
      parseChallenges(response.headers("www-authenticate")),
      {
        domain: this.#reference.domain,
        name: familiarName(this.#reference),
        reference:
          tag === null ? familiarReference(this.#reference) : formatReference(this.#reference, tag),
      },
    );
    // Docker Hub returns 401 for a repository that does not exist. Official images are never
    // private, so for them 401 means not found.
    const isOfficial = !familiarName(this.#reference).includes("/");
    const isUnknown = response.status === 404 || (response.status === 401 && isOfficial);
    throw tag !== null && isUnknown && pullError.code === "not-found"
      ? new UnknownImage(pullError.message)
      : pullError;
  }

  async #readBody(
    response: HttpResponse,
    endpoint: Endpoint,
    path: string,
    bytesMax: number,
  ): Promise<Uint8Array> {
    const url = this.#buildUrl(endpoint, path);
    return await readBytes(streamBody(response, 0, url), bytesMax, url);
  }

  #buildUrl(endpoint: Endpoint, path: string): string {
    return `${endpoint.base}/v2/${this.#reference.path}/${path}`;
  }
}

/** Streams the body, skipping the first `skip` bytes. A dropped connection throws "unavailable". */
async function* streamBody(
  response: HttpResponse,
  skip: number,
  url: string,
): AsyncIterable<Uint8Array> {
  let bytesToSkip = skip;
  try {
    for await (const chunk of response.body) {
      if (bytesToSkip >= chunk.length) bytesToSkip -= chunk.length;
      else {
        yield bytesToSkip === 0 ? chunk : chunk.subarray(bytesToSkip);
        bytesToSkip = 0;
      }
    }
  } catch (error) {
    throw connectionError({ method: "GET", url }, error);
  }
}

/** Returns the start offset of a 206 response. */
function parseRangeStart(response: HttpResponse): number | null {
  const match = /^bytes (\d+)-/.exec(response.header("content-range") ?? "");
  return match === null ? null : Number(match[1]);
}

/** Formats a reference such as `busybox:1.36` or `busybox@sha256:…`. */
function formatReference(reference: Reference, tagOrDigest: Digest | string): string {
  return `${familiarName(reference)}${isDigest(tagOrDigest) ? "@" : ":"}${tagOrDigest}`;
}
