/** One repository of a registry as the place that an image is pushed to (distribution-spec, "Push"). */

import { failure, ShoalError } from "../../lib/errors.ts";
import type { Descriptor, RegistryCredentials } from "../../model/registry.ts";
import type { Reference } from "../format/reference.ts";
import type { ImageTarget, Upload } from "../format/registry.ts";
import type { EndpointResponse, RegistryClient, RegistryRequest } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";
import { parseChallenges } from "./http/challenge.ts";
import { readText } from "./http/read.ts";
import { type Answer, shown } from "./http/transport.ts";
import { answerBytesMax } from "./limits.ts";
import { pushRefusalOf } from "./refusal.ts";

/** The address of an upload's next request. */
interface Place {
  readonly endpoint: Endpoint;
  /** With the query that the registry gave, which holds the upload's state. */
  readonly path: string;
}

interface UploadState {
  place: Place;
  /** The number of attempts that have started. */
  attempts: number;
}
interface Sending {
  readonly blob: Descriptor;
  readonly open: (offset: number) => Promise<AsyncIterable<Uint8Array>>;
  readonly tell: (sent: number) => void;
  readonly signal: AbortSignal;
}

export class PushTarget implements ImageTarget {
  readonly #client: RegistryClient;
  readonly #path: string;
  readonly #domain: string;
  readonly #credentials: RegistryCredentials | null;
  /** Mirrors take nothing; after the first answer, the one that gave it. */
  #endpoints: readonly Endpoint[] | null = null;

  /** The tag of `reference` counts for nothing. */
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
    const { response: answer } = await this.#ask({ method: "HEAD", path, signal });
    answer.drop();
    if (answer.status === 404) return false;
    // An answer to a HEAD has no body: what may not be asked is told by the upload's own refusal.
    return answer.status < 400;
  }

  async begin(digest: string, from: string | null, signal: AbortSignal): Promise<Upload | null> {
    const uploads = `/v2/${this.#path}/blobs/uploads/`;
    const post = async (path: string) => await this.#ask({ method: "POST", path, signal });
    let answered: EndpointResponse | null = null;
    if (from !== null) {
      const query = new URLSearchParams({ mount: digest, from });
      answered = await post(`${uploads}?${query}`);
      if (answered.response.status === 201) {
        answered.response.drop();
        return null;
      }
      if (answered.response.status >= 400) {
        // A user who may not read the other repository can still send the blob.
        answered.response.drop();
        answered = null;
      }
    }
    const begun = await accepted(answered ?? (await post(uploads)));
    begun.response.drop();
    const state = { place: await this.#placeOf(begun), attempts: 0 };
    return {
      send: (blob, open, tell, sending) => this.#send(state, { blob, open, tell, signal: sending }),
    };
  }

  async putManifest(
    tag: string,
    { descriptor, bytes }: { readonly descriptor: Descriptor; readonly bytes: Uint8Array },
    signal: AbortSignal,
  ): Promise<void> {
    const answered = await this.#ask({
      method: "PUT",
      path: `/v2/${this.#path}/manifests/${tag}`,
      headers: { "content-type": descriptor.mediaType },
      body: { length: bytes.byteLength, open: async () => oneChunk(bytes) },
      signal,
    });
    (await accepted(answered)).response.drop();
  }

  async #send(upload: UploadState, { blob, open, tell, signal }: Sending): Promise<void> {
    const offset = upload.attempts > 0 ? await this.#received(upload, blob, signal) : 0;
    upload.attempts += 1;
    const { endpoint, path } = upload.place;
    const separator = path.includes("?") ? "&" : "?";
    const range = offset > 0 && offset < blob.size;
    const question = {
      method: "PUT",
      path: `${path}${separator}digest=${encodeURIComponent(blob.digest)}`,
      headers: {
        "content-type": "application/octet-stream",
        ...(range && { "content-range": `${offset}-${blob.size - 1}` }),
      },
      body: {
        length: blob.size - offset,
        open: async () => counted(await open(offset), offset, tell),
      },
      waitMs: this.#client.blobWaitMs(upload.attempts),
      signal,
    } as const;
    (await accepted(await this.#ask(question, endpoint))).response.drop();
  }

  /** How many bytes of a broken upload the registry has. One that it has forgotten is begun anew. */
  async #received(upload: UploadState, blob: Descriptor, signal: AbortSignal): Promise<number> {
    const { endpoint, path } = upload.place;
    const answered = await this.#ask({ method: "GET", path, signal }, endpoint);
    const { response: answer } = answered;
    answer.drop();
    const last = Number(/^(?:bytes=)?0-(\d+)$/.exec(answer.header("range") ?? "")?.[1] ?? 0);
    // An empty upload has the range 0-0, as one with a single byte.
    if (answer.status < 300 && last > 0 && last < blob.size) {
      if (answer.header("location") !== null) upload.place = await this.#placeOf(answered);
      return last + 1;
    }
    const uploads = `/v2/${this.#path}/blobs/uploads/`;
    const begun = await accepted(await this.#ask({ method: "POST", path: uploads, signal }));
    begun.response.drop();
    upload.place = await this.#placeOf(begun);
    return 0;
  }

  async #ask(
    question: RegistryRequest,
    endpoint: Endpoint | null = null,
  ): Promise<EndpointResponse> {
    this.#endpoints ??= (await this.#client.endpoints(this.#domain)).filter(
      ({ isMirror }) => !isMirror,
    );
    const own = endpoint === null || this.#endpoints.includes(endpoint);
    const answered = await this.#client.send(
      endpoint === null ? this.#endpoints : [endpoint],
      question,
      // Another host has its own secrets in the address that the registry gave.
      { credentials: own ? this.#credentials : null, scope: `repository:${this.#path}:pull,push` },
    );
    if (endpoint === null) this.#endpoints = [answered.endpoint];
    return answered;
  }

  /** The address that an answer sends the next request to. One of the registry's own host is asked as the registry is, whatever scheme it names. */
  async #placeOf({ response: answer, endpoint }: EndpointResponse): Promise<Place> {
    const location = answer.header("location");
    if (location === null || !URL.canParse(location, endpoint.base)) {
      throw failure("unavailable", `${endpoint.base}: the answer to an upload has no Location`);
    }
    const url = new URL(location, endpoint.base);
    const path = `${url.pathname}${url.search}`;
    if (url.host === new URL(endpoint.base).host) return { endpoint, path };
    const others = await this.#client.endpoints(url.host);
    const other = others.find(({ base }) => base === url.origin);
    if (other !== undefined) return { endpoint: other, path };
    throw failure(
      "invalid",
      `${endpoint.base} wants an upload at ${url.origin}, in the clear: refused`,
    );
  }
}

/** Rejects with the registry's refusal when the answer is one. */
async function accepted(answered: EndpointResponse): Promise<EndpointResponse> {
  const { response: answer, endpoint } = answered;
  if (answer.status < 400) return answered;
  const text = await refusalText(answer, endpoint);
  throw pushRefusalOf(answer.status, text, parseChallenges(answer.headers("www-authenticate")));
}

async function refusalText(answer: Answer, endpoint: Endpoint): Promise<string> {
  try {
    const what = shown({ method: "PUT", url: endpoint.base });
    return await readText(answer.body, answerBytesMax, what);
  } catch (error) {
    // The status alone says enough when the connection ends before the words.
    if (error instanceof ShoalError && error.code === "invalid") throw error;
    return "";
  }
}

async function* counted(
  bytes: AsyncIterable<Uint8Array>,
  offset: number,
  tell: (sent: number) => void,
): AsyncGenerator<Uint8Array> {
  let sent = offset;
  for await (const chunk of bytes) {
    yield chunk;
    sent += chunk.byteLength;
    tell(sent);
  }
}

async function* oneChunk(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
