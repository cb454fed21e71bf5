/** The registry's HTTP (distribution-spec): every path and method, what they answer, and in which headers. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import type { SharedBlobs } from "../format/image-store.ts";
import { isRepositoryPath, isTag } from "../format/reference.ts";
import { isRegistryDigest, paginate, type StoredManifest } from "../format/repository.ts";
import { RegistryError } from "./errors.ts";
import { manifestBytesMax, pageSizeMax } from "./limits.ts";
import { parseRange } from "./range.ts";
import type { HostedRegistry } from "./registry.ts";
import type { Uploads } from "./uploads.ts";

const ociIndex = "application/vnd.oci.image.index.v1+json";

interface Call {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly query: URLSearchParams;
  /** The repository's name. */
  readonly name: string;
  /** The path's last part: a tag, a digest, an upload's id. */
  readonly item: string;
}
type Answer = (call: Call) => Promise<void> | void;
interface Route {
  readonly path: RegExp;
  readonly methods: Readonly<Record<string, Answer>>;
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
    const manifest: Answer = (call) => this.#manifest(call);
    const blob: Answer = (call) => this.#blob(call);
    this.#routes = [
      { path: /^\/v2\/?$/, methods: { GET: ({ response }) => json(response, {}) } },
      { path: /^\/v2\/_catalog$/, methods: { GET: (call) => this.#catalog(call) } },
      { path: /^\/v2\/(.+)\/tags\/list$/, methods: { GET: (call) => this.#tags(call) } },
      {
        path: /^\/v2\/(.+)\/manifests\/([^/]+)$/,
        methods: {
          GET: manifest,
          HEAD: manifest,
          PUT: (call) => this.#putManifest(call),
          DELETE: (call) => this.#deleteManifest(call),
        },
      },
      {
        path: /^\/v2\/(.+)\/referrers\/([^/]+)$/,
        methods: { GET: (call) => this.#referrers(call) },
      },
      { path: /^\/v2\/(.+)\/blobs\/uploads\/?$/, methods: { POST: (call) => this.#begin(call) } },
      {
        path: /^\/v2\/(.+)\/blobs\/uploads\/([^/]+)$/,
        methods: {
          GET: (call) => this.#state(call, 204),
          PATCH: (call) => this.#piece(call),
          PUT: (call) => this.#finish(call),
          DELETE: (call) => this.#cancel(call),
        },
      },
      {
        path: /^\/v2\/(.+)\/blobs\/([^/]+)$/,
        methods: { GET: blob, HEAD: blob, DELETE: (call) => this.#deleteBlob(call) },
      },
    ];
  }

  async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url ?? "/", "http://registry");
    const method = request.method ?? "GET";
    for (const { path, methods } of this.#routes) {
      const [whole, name = "", item = ""] = path.exec(url.pathname) ?? [];
      if (whole === undefined) continue;
      const answer = methods[method];
      if (answer === undefined) throw new RegistryError("UNSUPPORTED", `${method} ${url.pathname}`);
      if (name !== "" && !isRepositoryPath(name)) {
        throw new RegistryError("NAME_INVALID", `"${name}" is no name of a repository`);
      }
      const query = url.searchParams;
      return await answer({ request, response, query, name, item: unescaped(item) });
    }
    throw new RegistryError("NAME_UNKNOWN", `a registry has nothing at ${url.pathname}`);
  }

  #catalog({ response, query }: Call): void {
    const { names, link } = paged(this.#registry.names(), query, "/v2/_catalog");
    json(response, { repositories: names }, link);
  }

  #tags({ response, query, name }: Call): void {
    const { tags } = this.#registry.repository(name);
    const { names, link } = paged(tags.keys(), query, `/v2/${name}/tags/list`);
    json(response, { name, tags: names }, link);
  }

  async #manifest({ request, response, name, item }: Call): Promise<void> {
    requireReference(item);
    const { digest, sha256, mediaType, size } = await this.#registry.manifest(name, item);
    const etag = `"${digest}"`;
    const headers = { "docker-content-digest": digest, etag };
    if (request.headers["if-none-match"] === etag) {
      response.writeHead(304, headers).end();
      return;
    }
    response.writeHead(200, { ...headers, "content-type": mediaType, "content-length": size });
    response.end(request.method === "HEAD" ? undefined : await this.#blobs.get(sha256));
  }

  async #putManifest({ request, response, query, name, item }: Call): Promise<void> {
    requireReference(item);
    const tags = query.getAll("tag");
    for (const tag of tags) requireTag(tag);
    const bytes = await wholeBody(request);
    const type = (request.headers["content-type"] ?? "").replace(/;.*/, "").trim();
    const kept = await this.#registry.putManifest(name, item, bytes, type, tags);
    created(response, `/v2/${name}/manifests/${kept.digest}`, kept.digest, {
      ...(kept.subject !== null && { "oci-subject": kept.subject }),
      ...(tags.length > 0 && { "oci-tag": tags.join(", ") }),
    });
  }

  async #deleteManifest({ response, name, item }: Call): Promise<void> {
    requireReference(item);
    await this.#registry.deleteManifest(name, item);
    response.writeHead(202, { "content-length": 0 }).end();
  }

  #referrers({ response, query, name, item }: Call): void {
    requireDigest(item);
    const type = query.get("artifactType");
    const all = this.#registry.referrers(name, item);
    const manifests = all
      .filter(({ artifactType }) => type === null || artifactType === type)
      .map(referrer);
    const filters = type === null ? {} : { "oci-filters-applied": "artifactType" };
    const index = { schemaVersion: 2, mediaType: ociIndex, manifests };
    json(response, index, { ...filters, "content-type": ociIndex });
  }

  async #blob({ request, response, name, item }: Call): Promise<void> {
    requireDigest(item);
    const { digest, sha256, size } = await this.#registry.blob(name, item);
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

  async #deleteBlob({ response, name, item }: Call): Promise<void> {
    requireDigest(item);
    await this.#registry.deleteBlob(name, item);
    response.writeHead(202, { "content-length": 0 }).end();
  }

  /** A mount, a blob in one piece, or an upload that goes on. */
  async #begin(call: Call): Promise<void> {
    const { response, query, name } = call;
    const mount = query.get("mount");
    const digest = query.get("digest");
    if (mount !== null) {
      requireDigest(mount);
      if (await this.#registry.mount(name, mount, query.get("from"))) {
        created(response, `/v2/${name}/blobs/${mount}`, mount);
        return;
      }
    }
    if (digest !== null) requireDigest(digest);
    const item = await this.#registry.beginUpload(name);
    if (digest === null) return await this.#state({ ...call, item }, 202);
    await this.#finish({ ...call, item });
  }

  async #piece(call: Call): Promise<void> {
    await this.#write(call);
    await this.#state(call, 202);
  }

  async #finish(call: Call): Promise<void> {
    const { query, name, item, response } = call;
    const digest = query.get("digest") ?? "";
    requireDigest(digest);
    await this.#write(call);
    await this.#registry.finishUpload(name, item, digest);
    created(response, `/v2/${name}/blobs/${digest}`, digest);
  }

  async #cancel({ response, item }: Call): Promise<void> {
    await this.#uploads.cancel(item);
    response.writeHead(204).end();
  }

  async #state({ response, name, item }: Call, status: number): Promise<void> {
    const headers = stateHeaders(name, item, await this.#uploads.size(item));
    response.writeHead(status, { ...headers, "content-length": 0 }).end();
  }

  async #write({ request, name, item }: Call): Promise<void> {
    const range = /^(?:bytes[ =])?(\d+)-(\d+)(?:\/.*)?$/.exec(
      request.headers["content-range"] ?? "",
    );
    const length = request.headers["content-length"];
    const [first, last] = [Number(range?.[1]), Number(range?.[2])];
    if (range !== null && length !== undefined && last - first + 1 !== Number(length)) {
      throw new RegistryError("SIZE_INVALID", `${length} bytes are not those of ${range[0]}`);
    }
    const stop = () => void request.destroy();
    const piece = { bytes: request, stop, offset: range === null ? null : first };
    try {
      await this.#uploads.write(item, piece);
    } catch (error) {
      if (!(error instanceof RegistryError && error.code === "RANGE_INVALID")) throw error;
      const headers = stateHeaders(name, item, await this.#uploads.size(item));
      throw new RegistryError(error.code, error.message, headers);
    }
  }
}

/** Where an upload goes on. Of one that is empty docker's registry says `0-0`, too. */
function stateHeaders(name: string, id: string, size: number): Record<string, string> {
  return {
    location: `/v2/${name}/blobs/uploads/${id}`,
    range: `0-${Math.max(size - 1, 0)}`,
    "docker-upload-uuid": id,
  };
}

function created(
  response: ServerResponse,
  location: string,
  digest: string,
  more: Readonly<Record<string, string>> = {},
): void {
  const headers = { location, "docker-content-digest": digest, "content-length": 0, ...more };
  response.writeHead(201, headers).end();
}

function json(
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

/** One page of names, and the header that leads to the next one. */
function paged(
  all: Iterable<string>,
  query: URLSearchParams,
  path: string,
): { readonly names: readonly string[]; readonly link: Readonly<Record<string, string>> } {
  const asked = query.get("n");
  if (asked !== null && !/^\d{1,9}$/.test(asked)) {
    throw new RegistryError("PAGINATION_NUMBER_INVALID", `n=${asked} is no number of names`);
  }
  const count = Math.min(Number(asked ?? pageSizeMax), pageSizeMax);
  const { names, more } = paginate(all, query.get("last") ?? "", count);
  if (!more) return { names, link: {} };
  const next = new URLSearchParams({ n: String(count), last: names.at(-1) ?? "" });
  return { names, link: { link: `<${path}?${next}>; rel="next"` } };
}

function referrer({ mediaType, digest, size, artifactType, annotations }: StoredManifest) {
  const hasAnnotations = Object.keys(annotations).length > 0;
  return { mediaType, digest, size, artifactType, ...(hasAnnotations && { annotations }) };
}

function requireReference(text: string): void {
  if (text.includes(":")) requireDigest(text);
  else requireTag(text);
}

function requireTag(text: string): void {
  if (!isTag(text)) throw new RegistryError("TAG_INVALID", `"${text}" is no tag`);
}

function requireDigest(text: string): void {
  if (isRegistryDigest(text)) return;
  throw new RegistryError("DIGEST_INVALID", `"${text}" is no digest of sha256 or sha512`);
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

async function wholeBody(request: IncomingMessage): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.byteLength;
    if (bytes > manifestBytesMax) {
      throw new RegistryError("SIZE_INVALID", `a manifest has at most ${manifestBytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
