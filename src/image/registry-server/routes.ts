/** The HTTP routes of the registry (distribution-spec). */
import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import type { SharedBlobs } from "../../specs/image/image-store.ts";
import { isRepositoryPath, isTag } from "../../specs/image/reference.ts";
import { isRegistryDigest, paginate, type StoredManifest } from "../../specs/image/repository.ts";
import { RegistryError } from "./errors.ts";
import { manifestBytesMax, pageSizeMax } from "./limits.ts";
import { parseRange } from "./range.ts";
import type { HostedRegistry } from "./registry.ts";
import type { Uploads } from "./uploads.ts";
import type { RegistryUser } from "./users.ts";

const ociIndex = "application/vnd.oci.image.index.v1+json";

interface RouteContext {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly query: URLSearchParams;
  /** Null if the client may use every repository. */
  readonly user: RegistryUser | null;
  /** The repository name. */
  readonly name: string;
  /** The last path segment: a tag, a digest or an upload ID. */
  readonly reference: string;
}
type Handler = (context: RouteContext) => Promise<void> | void;
interface Route {
  readonly path: RegExp;
  readonly methods: Readonly<Record<string, Handler>>;
}

export class RegistryRoutes {
  readonly #registry: HostedRegistry;
  readonly #uploads: Uploads;
  readonly #blobs: SharedBlobs;
  readonly #routes: readonly Route[];

  constructor(registry: HostedRegistry, uploads: Uploads, blobs: SharedBlobs) {
    this.#registry = registry;
    this.#uploads = uploads;
    this.#blobs = blobs;
    const manifest: Handler = (context) => this.#getManifest(context);
    const blob: Handler = (context) => this.#getBlob(context);
    this.#routes = [
      { path: /^\/v2\/?$/, methods: { GET: ({ response }) => sendJson(response, {}) } },
      { path: /^\/v2\/_catalog$/, methods: { GET: (context) => this.#listRepositories(context) } },
      { path: /^\/v2\/(.+)\/tags\/list$/, methods: { GET: (context) => this.#listTags(context) } },
      {
        path: /^\/v2\/(.+)\/manifests\/([^/]+)$/,
        methods: {
          GET: manifest,
          HEAD: manifest,
          PUT: (context) => this.#putManifest(context),
          DELETE: (context) => this.#deleteManifest(context),
        },
      },
      {
        path: /^\/v2\/(.+)\/referrers\/([^/]+)$/,
        methods: { GET: (context) => this.#listReferrers(context) },
      },
      {
        path: /^\/v2\/(.+)\/blobs\/uploads\/?$/,
        methods: { POST: (context) => this.#startUpload(context) },
      },
      {
        path: /^\/v2\/(.+)\/blobs\/uploads\/([^/]+)$/,
        methods: {
          GET: (context) => this.#sendUploadStatus(context, 204),
          PATCH: (context) => this.#uploadChunk(context),
          PUT: (context) => this.#finishUpload(context),
          DELETE: (context) => this.#cancelUpload(context),
        },
      },
      {
        path: /^\/v2\/(.+)\/blobs\/([^/]+)$/,
        methods: { GET: blob, HEAD: blob, DELETE: (context) => this.#deleteBlob(context) },
      },
    ];
  }

  async handle(
    request: IncomingMessage,
    response: ServerResponse,
    user: RegistryUser | null,
  ): Promise<void> {
    const url = new URL(request.url ?? "/", "http://registry");
    const method = request.method ?? "GET";
    for (const { path, methods } of this.#routes) {
      const [match, name = "", reference = ""] = path.exec(url.pathname) ?? [];
      if (match === undefined) continue;
      const handle = methods[method];
      if (handle === undefined)
        throw new RegistryError(
          "UNSUPPORTED",
          `the method ${method} is not supported for ${url.pathname}`,
        );
      if (name !== "" && !isRepositoryPath(name)) {
        throw new RegistryError("NAME_INVALID", `"${name}" is not a valid repository name`);
      }
      if (name !== "") await user?.admit(name);
      const query = url.searchParams;
      return await handle({
        request,
        response,
        query,
        user,
        name,
        reference: decodeSegment(reference),
      });
    }
    throw new RegistryError("NAME_UNKNOWN", `no such route: ${url.pathname}`);
  }

  #listRepositories({ response, query, user }: RouteContext): void {
    const readable = this.#registry.names().filter((name) => user?.mayRead(name) ?? true);
    const { names, link } = selectPage(readable, query, "/v2/_catalog");
    sendJson(response, { repositories: names }, link);
  }

  #listTags({ response, query, name }: RouteContext): void {
    const { tags } = this.#registry.repository(name);
    const { names, link } = selectPage(tags.keys(), query, `/v2/${name}/tags/list`);
    sendJson(response, { name, tags: names }, link);
  }

  async #getManifest({ request, response, name, reference }: RouteContext): Promise<void> {
    requireReference(reference);
    const { digest, sha256, mediaType, size } = await this.#registry.manifest(name, reference);
    const etag = `"${digest}"`;
    const headers = { "docker-content-digest": digest, etag };
    if (request.headers["if-none-match"] === etag) {
      response.writeHead(304, headers).end();
      return;
    }
    response.writeHead(200, { ...headers, "content-type": mediaType, "content-length": size });
    response.end(request.method === "HEAD" ? undefined : await this.#blobs.get(sha256));
  }

  async #putManifest({ request, response, query, name, reference }: RouteContext): Promise<void> {
    requireReference(reference);
    const tags = query.getAll("tag");
    for (const tag of tags) requireTag(tag);
    const bytes = await readManifestBody(request);
    const type = (request.headers["content-type"] ?? "").replace(/;.*/, "").trim();
    const stored = await this.#registry.putManifest(name, reference, bytes, type, tags);
    sendCreated(response, `/v2/${name}/manifests/${stored.digest}`, stored.digest, {
      ...(stored.subject !== null && { "oci-subject": stored.subject }),
      ...(tags.length > 0 && { "oci-tag": tags.join(", ") }),
    });
  }

  async #deleteManifest({ response, name, reference }: RouteContext): Promise<void> {
    requireReference(reference);
    await this.#registry.deleteManifest(name, reference);
    response.writeHead(202, { "content-length": 0 }).end();
  }

  #listReferrers({ response, query, name, reference }: RouteContext): void {
    requireDigest(reference);
    const type = query.get("artifactType");
    const referrers = this.#registry.referrers(name, reference);
    const manifests = referrers
      .filter(({ artifactType }) => type === null || artifactType === type)
      .map(toReferrerDescriptor);
    const filters = type === null ? {} : { "oci-filters-applied": "artifactType" };
    const index = { schemaVersion: 2, mediaType: ociIndex, manifests };
    sendJson(response, index, { ...filters, "content-type": ociIndex });
  }

  async #getBlob({ request, response, name, reference }: RouteContext): Promise<void> {
    requireDigest(reference);
    const { digest, sha256, size } = await this.#registry.blob(name, reference);
    const range = parseRange(request.headers.range, size);
    const [start, end] = range ?? [0, size];
    response.writeHead(range === null ? 200 : 206, {
      "accept-ranges": "bytes",
      "content-length": end - start,
      "content-type": "application/octet-stream",
      "docker-content-digest": digest,
      etag: `"${digest}"`,
      ...(range !== null && { "content-range": `bytes ${start}-${end - 1}/${size}` }),
    });
    if (request.method === "HEAD" || start === end) response.end();
    else await pipeline(await this.#blobs.open(sha256, start, end), response);
  }

  async #deleteBlob({ response, name, reference }: RouteContext): Promise<void> {
    requireDigest(reference);
    await this.#registry.deleteBlob(name, reference);
    response.writeHead(202, { "content-length": 0 }).end();
  }

  /**
   * Handles POST, which mounts a blob, uploads one in a single request, or starts a chunked upload.
   */
  async #startUpload(context: RouteContext): Promise<void> {
    const { response, query, name, user } = context;
    const mountDigest = query.get("mount");
    const digest = query.get("digest");
    if (mountDigest !== null) {
      requireDigest(mountDigest);
      const from = query.get("from");
      // A client uploads a blob that it cannot mount, which proves that it has the content.
      const mayMount =
        user === null || (from !== null && isRepositoryPath(from) && user.mayRead(from));
      if (mayMount && (await this.#registry.mount(name, mountDigest, from))) {
        sendCreated(response, `/v2/${name}/blobs/${mountDigest}`, mountDigest);
        return;
      }
    }
    if (digest !== null) requireDigest(digest);
    const reference = await this.#registry.beginUpload(name);
    if (digest === null) return await this.#sendUploadStatus({ ...context, reference }, 202);
    await this.#finishUpload({ ...context, reference });
  }

  async #uploadChunk(context: RouteContext): Promise<void> {
    await this.#writeChunk(context);
    await this.#sendUploadStatus(context, 202);
  }

  async #finishUpload(context: RouteContext): Promise<void> {
    const { query, name, reference, response } = context;
    const digest = query.get("digest") ?? "";
    requireDigest(digest);
    await this.#writeChunk(context);
    await this.#registry.finishUpload(name, reference, digest);
    sendCreated(response, `/v2/${name}/blobs/${digest}`, digest);
  }

  async #cancelUpload({ response, reference }: RouteContext): Promise<void> {
    await this.#uploads.cancel(reference);
    response.writeHead(204).end();
  }

  async #sendUploadStatus(
    { response, name, reference }: RouteContext,
    status: number,
  ): Promise<void> {
    const headers = uploadStatusHeaders(name, reference, await this.#uploads.size(reference));
    response.writeHead(status, { ...headers, "content-length": 0 }).end();
  }

  async #writeChunk({ request, name, reference, user }: RouteContext): Promise<void> {
    const range = /^(?:bytes[ =])?(\d+)-(\d+)(?:\/.*)?$/.exec(
      request.headers["content-range"] ?? "",
    );
    const length = request.headers["content-length"];
    const [first, last] = [Number(range?.[1]), Number(range?.[2])];
    if (range !== null && length !== undefined && last - first + 1 !== Number(length)) {
      throw new RegistryError(
        "SIZE_INVALID",
        `Content-Length ${length} does not match Content-Range ${range[0]}`,
      );
    }
    const stop = () => void request.destroy();
    const bytes = user?.limitUpload(request) ?? request;
    const chunk = { bytes, stop, offset: range === null ? null : first };
    try {
      await this.#uploads.write(reference, chunk);
    } catch (error) {
      if (!(error instanceof RegistryError && error.code === "RANGE_INVALID")) throw error;
      const headers = uploadStatusHeaders(name, reference, await this.#uploads.size(reference));
      throw new RegistryError(error.code, error.message, headers);
    }
  }
}

/**
 * Returns the headers that tell a client where to continue an upload. Like Docker's registry, it
 * reports `0-0` for an empty upload.
 */
function uploadStatusHeaders(name: string, id: string, size: number): Record<string, string> {
  return {
    location: `/v2/${name}/blobs/uploads/${id}`,
    range: `0-${Math.max(size - 1, 0)}`,
    "docker-upload-uuid": id,
  };
}

function sendCreated(
  response: ServerResponse,
  location: string,
  digest: string,
  extraHeaders: Readonly<Record<string, string>> = {},
): void {
  const headers = {
    location,
    "docker-content-digest": digest,
    "content-length": 0,
    ...extraHeaders,
  };
  response.writeHead(201, headers).end();
}

function sendJson(
  response: ServerResponse,
  body: unknown,
  headers: Readonly<Record<string, string>> = {},
): void {
  const text = JSON.stringify(body);
  const length = Buffer.byteLength(text);
  response.writeHead(200, {
    "content-type": "application/json",
    "content-length": length,
    ...headers,
  });
  response.end(text);
}

/** Returns one page of names and the Link header for the next page. */
function selectPage(
  allNames: Iterable<string>,
  query: URLSearchParams,
  path: string,
): { readonly names: readonly string[]; readonly link: Readonly<Record<string, string>> } {
  const requestedSize = query.get("n");
  if (requestedSize !== null && !/^\d{1,9}$/.test(requestedSize)) {
    throw new RegistryError(
      "PAGINATION_NUMBER_INVALID",
      `n=${requestedSize} is not a valid page size`,
    );
  }
  const count = Math.min(Number(requestedSize ?? pageSizeMax), pageSizeMax);
  const { names, more } = paginate(allNames, query.get("last") ?? "", count);
  if (!more) return { names, link: {} };
  const next = new URLSearchParams({ n: String(count), last: names.at(-1) ?? "" });
  return { names, link: { link: `<${path}?${next}>; rel="next"` } };
}

function toReferrerDescriptor({
  mediaType,
  digest,
  size,
  artifactType,
  annotations,
}: StoredManifest) {
  const hasAnnotations = Object.keys(annotations).length > 0;
  return { mediaType, digest, size, artifactType, ...(hasAnnotations && { annotations }) };
}

function requireReference(text: string): void {
  if (text.includes(":")) requireDigest(text);
  else requireTag(text);
}

function requireTag(text: string): void {
  if (!isTag(text)) throw new RegistryError("TAG_INVALID", `"${text}" is not a valid tag`);
}

function requireDigest(text: string): void {
  if (isRegistryDigest(text)) return;
  throw new RegistryError("DIGEST_INVALID", `"${text}" is not a valid sha256 or sha512 digest`);
}

function decodeSegment(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

async function readManifestBody(request: IncomingMessage): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.byteLength;
    if (bytes > manifestBytesMax) {
      throw new RegistryError(
        "SIZE_INVALID",
        `the manifest exceeds the limit of ${manifestBytesMax} bytes`,
      );
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
