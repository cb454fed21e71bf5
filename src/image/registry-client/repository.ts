/** One repository of a registry as a source of images. */

import { createHash } from "node:crypto";
import { failure } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Descriptor, RegistryCredentials } from "../../model/registry.ts";
import { type Digest, isDigest } from "../format/content-store.ts";
import type { ImageStore } from "../format/image-store.ts";
import { familiarName, familiarReference, type Reference } from "../format/reference.ts";
import type { BlobSource } from "../format/registry.ts";
import type { EndpointResponse, RegistryClient, RegistryRequest } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";
import { parseChallenges } from "./http/challenge.ts";
import { readBytes, readText } from "./http/read.ts";
import { type Answer, unreachable } from "./http/transport.ts";
import { answerBytesMax, manifestBytesMax, tagsMax } from "./limits.ts";
import { manifestTypes, mediaTypeOf } from "./media-type.ts";
import { refusalOf, UnknownImage } from "./refusal.ts";

interface Manifest {
  readonly descriptor: Descriptor;
  readonly bytes: Uint8Array;
}

/** Blobs that this node has. */
export type KeptBlobs = Pick<ImageStore, "holds" | "openBlob">;

export class Repository implements BlobSource {
  readonly limitsFirstByte = true;
  /** How often each blob was requested. */
  readonly #attempts = new Map<string, number>();
  readonly #client: RegistryClient;
  readonly #reference: Reference;
  readonly #credentials: RegistryCredentials | null;
  readonly #kept: KeptBlobs | null;
  /** Endpoints that may still be asked, from the one that answered last. */
  #endpoints: readonly Endpoint[] | null = null;

  /** The tag of `reference` counts for nothing. */
  constructor(
    client: RegistryClient,
    reference: Reference,
    credentials: RegistryCredentials | null,
    kept: KeptBlobs | null = null,
  ) {
    this.#client = client;
    this.#reference = reference;
    this.#credentials = credentials;
    this.#kept = kept;
  }

  async manifest(reference: string, signal: AbortSignal): Promise<Manifest> {
    const headers = { accept: manifestTypes.join(", ") };
    const path = `manifests/${reference}`;
    const same = isDigest(reference) ? null : await this.#unchanged(path, headers, signal);
    if (same !== null) return same;
    const { response: answer, endpoint } = await this.#ask({
      method: "GET",
      path,
      headers,
      signal,
    });
    const named = nameOf(this.#reference, reference);
    const bytes = await this.#whole(answer, endpoint, path, manifestBytesMax);
    const digest = `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
    const told = isDigest(reference) ? reference : answer.header("docker-content-digest");
    if (told !== null && told !== digest && told.startsWith("sha256:")) {
      throw failure("invalid", `manifest verification failed for digest ${told}: got ${digest}`);
    }
    const mediaType = mediaTypeOf(bytes, named);
    return { descriptor: { mediaType, digest, size: bytes.length }, bytes };
  }

  /** The tag's manifest when it is here already: Docker Hub counts those that are sent, not the questions. */
  async #unchanged(
    path: string,
    headers: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<Manifest | null> {
    if (this.#kept === null) return null;
    const { response: answer } = await this.#askAny({ method: "HEAD", path, headers, signal });
    answer.drop();
    const digest = answer.header("docker-content-digest") ?? "";
    // Also after a refusal: only the answer to a GET says why.
    if (answer.status !== 200 || !isDigest(digest) || !this.#kept.holds(digest)) return null;
    const bytes = await readBytes(await this.#kept.openBlob(digest, 0), manifestBytesMax, digest);
    const mediaType = mediaTypeOf(bytes, familiarName(this.#reference));
    return { descriptor: { mediaType, digest, size: bytes.length }, bytes };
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
    const whole = { method: "GET", path, waitMs, signal } as const;
    const part = { ...whole, headers: { range: `bytes=${offset}-` } };
    let answered = await this.#askAny(offset === 0 ? whole : part);
    // A server that refuses the range still has the whole.
    if (answered.response.status === 416) {
      answered.response.drop();
      answered = await this.#askAny(whole);
    }
    const { response: answer, endpoint } = await this.#accepted(answered, path);
    const isPart = answer.status === 206 && startOf(answer) === offset;
    return readFrom(answer, isPart ? 0 : offset, this.#urlOf(endpoint, path));
  }

  /** All tags, in the registry's order. */
  async tags(signal: AbortSignal): Promise<readonly string[]> {
    const tags: string[] = [];
    let path: string | null = "tags/list?n=1000";
    while (path !== null) {
      const { response: answer, endpoint } = await this.#ask({ method: "GET", path, signal });
      const bytes = await this.#whole(answer, endpoint, path, answerBytesMax);
      const page = parseLimitedJson(new TextDecoder().decode(bytes), "the list of tags") as {
        tags?: unknown;
      };
      if (Array.isArray(page.tags)) tags.push(...page.tags.map(String));
      if (tags.length > tagsMax) {
        throw failure("invalid", `${familiarName(this.#reference)} has more than ${tagsMax} tags`);
      }
      const next = /<[^<>]{0,2048}\/tags\/(list\?[^<>]{0,2048})>\s*;\s*rel="?next/.exec(
        answer.header("link") ?? "",
      );
      path = next === null ? null : `tags/${next[1]}`;
    }
    return tags;
  }

  async #ask(question: RegistryRequest): Promise<EndpointResponse> {
    return await this.#accepted(await this.#askAny(question), question.path);
  }

  async #askAny(question: RegistryRequest): Promise<EndpointResponse> {
    this.#endpoints ??= await this.#client.endpoints(this.#reference.domain);
    const { path } = this.#reference;
    const access = { credentials: this.#credentials, scope: `repository:${path}:pull` };
    const whole = { ...question, path: `/v2/${path}/${question.path}` };
    const answered = await this.#client.send(this.#endpoints, whole, access);
    this.#endpoints = this.#endpoints.slice(this.#endpoints.indexOf(answered.endpoint));
    return answered;
  }

  /** Rejects with the refusal when the answer is one. */
  async #accepted(answered: EndpointResponse, path: string): Promise<EndpointResponse> {
    const { response: answer, endpoint } = answered;
    if (answer.status < 400) return answered;
    const text = await readText(answer.body, answerBytesMax, this.#urlOf(endpoint, path));
    const tag = /^manifests\/(.*)$/.exec(path)?.[1] ?? null;
    const refusal = refusalOf(
      answer.status,
      text,
      parseChallenges(answer.headers("www-authenticate")),
      {
        name: familiarName(this.#reference),
        reference: tag === null ? familiarReference(this.#reference) : nameOf(this.#reference, tag),
      },
    );
    // Docker Hub answers 401 for a repository that does not exist. None of its official images is private.
    const isOfficial = !familiarName(this.#reference).includes("/");
    const isUnknown = answer.status === 404 || (answer.status === 401 && isOfficial);
    throw tag !== null && isUnknown && refusal.code === "not-found"
      ? new UnknownImage(refusal.message)
      : refusal;
  }

  async #whole(
    answer: Answer,
    endpoint: Endpoint,
    path: string,
    bytesMax: number,
  ): Promise<Uint8Array> {
    const url = this.#urlOf(endpoint, path);
    return await readBytes(readFrom(answer, 0, url), bytesMax, url);
  }

  #urlOf(endpoint: Endpoint, path: string): string {
    return `${endpoint.base}/v2/${this.#reference.path}/${path}`;
  }
}

/** The body without its first `skip` bytes; a connection that breaks is "unavailable". */
async function* readFrom(answer: Answer, skip: number, url: string): AsyncIterable<Uint8Array> {
  let left = skip;
  try {
    for await (const chunk of answer.body) {
      if (left >= chunk.length) left -= chunk.length;
      else {
        yield left === 0 ? chunk : chunk.subarray(left);
        left = 0;
      }
    }
  } catch (error) {
    throw unreachable({ method: "GET", url }, error);
  }
}

/** Where a 206 begins. */
function startOf(answer: Answer): number | null {
  const match = /^bytes (\d+)-/.exec(answer.header("content-range") ?? "");
  return match === null ? null : Number(match[1]);
}

/** `busybox:1.36` or `busybox@sha256:…`. */
function nameOf(reference: Reference, tagOrDigest: Digest | string): string {
  return `${familiarName(reference)}${isDigest(tagOrDigest) ? "@" : ":"}${tagOrDigest}`;
}
