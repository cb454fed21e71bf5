/** Pushes images to one repository of a registry (distribution-spec, "Push"). */

import { readText } from "../../io/http-client/read.ts";
import { describeRequest, type HttpResponse } from "../../io/http-client/transport.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Descriptor, RegistryCredentials } from "../../model/registry.ts";
import type { Reference } from "../../specs/image/reference.ts";
import type { ImageTarget, Upload } from "../../specs/image/registry.ts";
import { parseChallenges } from "./challenge.ts";
import type { EndpointResponse, RegistryClient, RegistryRequest } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";
import { toPushError } from "./errors.ts";
import { responseBytesMax } from "./limits.ts";

/** The URL for the next request of an upload. */
interface UploadLocation {
  readonly endpoint: Endpoint;
  /** The path, including the query in which the registry encodes the upload's state. */
  readonly path: string;
}

interface UploadState {
  location: UploadLocation;
  /** The number of attempts that have started. */
  attempts: number;
}
interface SendOptions {
  readonly blob: Descriptor;
  readonly open: (offset: number) => Promise<AsyncIterable<Uint8Array>>;
  readonly onProgress: (sent: number) => void;
  readonly signal: AbortSignal;
}

export class PushTarget implements ImageTarget {
  readonly #client: RegistryClient;
  readonly #path: string;
  readonly #domain: string;
  readonly #credentials: RegistryCredentials | null;
  /**
   * The endpoints to try, excluding mirrors, which do not accept pushes. After the first response,
   * only the endpoint that sent it is kept.
   */
  #endpoints: readonly Endpoint[] | null = null;

  /** The tag of `reference` is ignored. */
  constructor(
    client: RegistryClient,
    reference: Reference,
    credentials: RegistryCredentials | null,
  ) {
    this.#client = client;
    this.#path = reference.path;
    this.#domain = reference.domain;
    this.#credentials = credentials;
  }

  async has(digest: string, signal: AbortSignal): Promise<boolean> {
    const path = `/v2/${this.#path}/blobs/${digest}`;
    const { response } = await this.#request({ method: "HEAD", path, signal });
    response.discardBody();
    if (response.status === 404) return false;
    // A HEAD response has no body, so treat any error as a missing blob and let the upload report
    // the reason.
    return response.status < 400;
  }

  async begin(digest: string, from: string | null, signal: AbortSignal): Promise<Upload | null> {
    const uploads = `/v2/${this.#path}/blobs/uploads/`;
    const post = async (path: string) => await this.#request({ method: "POST", path, signal });
    let result: EndpointResponse | null = null;
    if (from !== null) {
      const query = new URLSearchParams({ mount: digest, from });
      result = await post(`${uploads}?${query}`);
      if (result.response.status === 201) {
        result.response.discardBody();
        return null;
      }
      if (result.response.status >= 400) {
        // A user who cannot read the source repository can still upload the blob.
        result.response.discardBody();
        result = null;
      }
    }
    const started = await requireSuccess(result ?? (await post(uploads)));
    started.response.discardBody();
    const state = { location: await this.#resolveLocation(started), attempts: 0 };
    return {
      send: (blob, open, onProgress, sendSignal) =>
        this.#send(state, { blob, open, onProgress, signal: sendSignal }),
    };
  }

  async putManifest(
    tag: string,
    { descriptor, bytes }: { readonly descriptor: Descriptor; readonly bytes: Uint8Array },
    signal: AbortSignal,
  ): Promise<void> {
    const result = await this.#request({
      method: "PUT",
      path: `/v2/${this.#path}/manifests/${tag}`,
      headers: { "content-type": descriptor.mediaType },
      body: { length: bytes.byteLength, open: async () => oneChunk(bytes) },
      signal,
    });
    (await requireSuccess(result)).response.discardBody();
  }

  async #send(upload: UploadState, { blob, open, onProgress, signal }: SendOptions): Promise<void> {
    const offset = upload.attempts > 0 ? await this.#resumeOffset(upload, blob, signal) : 0;
    upload.attempts += 1;
    const { endpoint, path } = upload.location;
    const separator = path.includes("?") ? "&" : "?";
    const isResumed = offset > 0 && offset < blob.size;
    const request = {
      method: "PUT",
      path: `${path}${separator}digest=${encodeURIComponent(blob.digest)}`,
      headers: {
        "content-type": "application/octet-stream",
        ...(isResumed && { "content-range": `${offset}-${blob.size - 1}` }),
      },
      body: {
        length: blob.size - offset,
        open: async () => withProgress(await open(offset), offset, onProgress),
      },
      waitMs: this.#client.blobWaitMs(upload.attempts),
      signal,
    } as const;
    (await requireSuccess(await this.#request(request, endpoint))).response.discardBody();
  }

  /**
   * Returns how many bytes of an interrupted upload the registry has. If it cannot be resumed,
   * starts a new upload and returns 0.
   */
  async #resumeOffset(upload: UploadState, blob: Descriptor, signal: AbortSignal): Promise<number> {
    const { endpoint, path } = upload.location;
    const result = await this.#request({ method: "GET", path, signal }, endpoint);
    const { response } = result;
    response.discardBody();
    const lastByte = Number(/^(?:bytes=)?0-(\d+)$/.exec(response.header("range") ?? "")?.[1] ?? 0);
    // The range 0-0 is ambiguous: it can mean zero bytes or one byte.
    if (response.status < 300 && lastByte > 0 && lastByte < blob.size) {
      if (response.header("location") !== null)
        upload.location = await this.#resolveLocation(result);
      return lastByte + 1;
    }
    const uploads = `/v2/${this.#path}/blobs/uploads/`;
    const started = await requireSuccess(
      await this.#request({ method: "POST", path: uploads, signal }),
    );
    started.response.discardBody();
    upload.location = await this.#resolveLocation(started);
    return 0;
  }

  async #request(
    request: RegistryRequest,
    endpoint: Endpoint | null = null,
  ): Promise<EndpointResponse> {
    this.#endpoints ??= (await this.#client.endpoints(this.#domain)).filter(
      ({ isMirror }) => !isMirror,
    );
    const isRegistryEndpoint = endpoint === null || this.#endpoints.includes(endpoint);
    const result = await this.#client.send(
      endpoint === null ? this.#endpoints : [endpoint],
      request,
      // Do not send credentials to another host. The upload URL carries its own authorization.
      {
        credentials: isRegistryEndpoint ? this.#credentials : null,
        scope: `repository:${this.#path}:pull,push`,
      },
    );
    if (endpoint === null) this.#endpoints = [result.endpoint];
    return result;
  }

  /**
   * Resolves the Location header of a response. A URL on the registry's own host uses the current
   * endpoint, whatever its scheme.
   */
  async #resolveLocation({ response, endpoint }: EndpointResponse): Promise<UploadLocation> {
    const location = response.header("location");
    if (location === null || !URL.canParse(location, endpoint.base)) {
      throw failure(
        "unavailable",
        `${endpoint.base}: the upload response has no valid Location header`,
      );
    }
    const url = new URL(location, endpoint.base);
    const path = `${url.pathname}${url.search}`;
    if (url.host === new URL(endpoint.base).host) return { endpoint, path };
    const hostEndpoints = await this.#client.endpoints(url.host);
    const matchingEndpoint = hostEndpoints.find(({ base }) => base === url.origin);
    if (matchingEndpoint !== undefined) return { endpoint: matchingEndpoint, path };
    throw failure(
      "invalid",
      `${endpoint.base} redirects the upload to ${url.origin}: refusing to upload over plain HTTP`,
    );
  }
}

/** Returns a successful response, or rejects with the registry's error. */
async function requireSuccess(result: EndpointResponse): Promise<EndpointResponse> {
  const { response, endpoint } = result;
  if (response.status < 400) return result;
  const text = await readErrorBody(response, endpoint);
  throw toPushError(response.status, text, parseChallenges(response.headers("www-authenticate")));
}

async function readErrorBody(response: HttpResponse, endpoint: Endpoint): Promise<string> {
  try {
    const label = describeRequest({ method: "PUT", url: endpoint.base });
    return await readText(response.body, responseBytesMax, label);
  } catch (error) {
    // If the connection closes before the body arrives, the status alone is enough.
    if (error instanceof ShoalError && error.code === "invalid") throw error;
    return "";
  }
}

async function* withProgress(
  bytes: AsyncIterable<Uint8Array>,
  offset: number,
  onProgress: (sent: number) => void,
): AsyncGenerator<Uint8Array> {
  let sent = offset;
  for await (const chunk of bytes) {
    yield chunk;
    sent += chunk.byteLength;
    onProgress(sent);
  }
}

async function* oneChunk(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
