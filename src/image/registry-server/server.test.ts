/**
 * Verifies that the registry stores pushed content byte for byte and rejects invalid requests. Runs
 * the server on loopback over a real store.
 */
import { createHash } from "node:crypto";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { request as secureRequest } from "node:https";
import { join } from "node:path";
import { Readable } from "node:stream";
import type { TLSSocket } from "node:tls";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { certificateAuthority, createNodeKey } from "../../io/cluster/certificates.ts";
import { Transport } from "../../io/http-client/transport.ts";
import type { EndpointTls } from "../../io/http-client/trust.ts";
import { findFreePort } from "../../io/testing/free-port.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { openImageStore } from "../store/store.ts";
import type { RegistryError } from "./errors.ts";
import { HubCopies } from "./hub-copies.ts";
import { pendingPasswordsMax, retentionMs } from "./limits.ts";
import { Passwords } from "./passwords.ts";
import { HostedRegistry, type SwarmRegistries, type Upstream } from "./registry.ts";
import { Repositories } from "./repositories.ts";
import { RegistryRoutes } from "./routes.ts";
import { openRegistryServer, type RegistryServer, type ServerCertificate } from "./server.ts";
import { Uploads } from "./uploads.ts";

const sum = (bytes: string, kind = "sha256") =>
  `${kind}:${createHash(kind).update(bytes).digest("hex")}`;
const ociManifest = "application/vnd.oci.image.manifest.v1+json";
const part = (bytes: string) => ({
  mediaType: "application/vnd.oci.image.layer.v1.tar",
  digest: sum(bytes),
  size: bytes.length,
});
const layer = "0123456789".repeat(200);
/** A manifest with unusual whitespace, which must be preserved. */
const manifest = `{"schemaVersion":2,  "mediaType":"${ociManifest}",
  "config":${JSON.stringify(part("{}"))}, "layers":[${JSON.stringify(part(layer))}]}`;

/** A node that is not in a swarm. */
const alone: SwarmRegistries = {
  publish: async () => {},
  untag: async () => {},
  remove: async () => {},
  blob: async () => null,
};

let dataRoot: string;
let nowMs: number;
let images: ImageStore;
let registry: HostedRegistry;
let server: RegistryServer;
let base: string;

beforeEach(async () => {
  dataRoot = await mkdtemp("/tmp/shoal-registry-server-");
  nowMs = Date.now();
  await open();
});
afterEach(async () => {
  await server.close();
  await rm(dataRoot, { recursive: true, force: true });
});

async function open(
  more: {
    readonly origin?: (parts: OriginParts) => Upstream;
    readonly passwords?: Passwords;
    readonly certificate?: () => ServerCertificate | null;
  } = {},
): Promise<void> {
  const clock = { now: () => nowMs as InstantMs, wakeAt: () => () => {} };
  const log = silentLog;
  const repositories = new Repositories(dataRoot);
  await repositories.open();
  images = await openImageStore({
    dataRoot,
    unpack: () => Promise.reject(failure("internal", "no layer is unpacked here")),
    pack: async () => Readable.from([]),
    clock,
    log,
    machine: "x86_64",
    neededElsewhere: (digest) => repositories.isReferenced(digest),
  });
  const parts = { repositories, blobs: images.blobs, clock };
  const uploads = new Uploads(dataRoot);
  registry = new HostedRegistry({
    ...parts,
    uploads,
    origin: more.origin?.(parts) ?? null,
    swarm: alone,
  });
  const port = await findFreePort();
  server = await openRegistryServer({
    host: "127.0.0.1",
    port,
    certificate: more.certificate ?? null,
    registry,
    clock,
    log,
    passwords: more.passwords ?? null,
    routes: new RegistryRoutes(registry, uploads, images.blobs),
  });
  base = `http://127.0.0.1:${port}/v2`;
}
type OriginParts = Pick<
  ConstructorParameters<typeof HubCopies>[0],
  "repositories" | "blobs" | "clock"
>;

async function ask(method: string, path: string, body?: string, headers = {}): Promise<Response> {
  const url = path.startsWith("/v2") ? new URL(path, base) : `${base}/${path}`;
  return await fetch(url, { method, headers, ...(body !== undefined && { body }) });
}

async function pushBlob(name: string, bytes: string): Promise<void> {
  const path = `${name}/blobs/uploads/?digest=${sum(bytes)}`;
  expect((await ask("POST", path, bytes)).status).toBe(201);
}

async function push(name: string, tag: string): Promise<void> {
  for (const bytes of [layer, "{}"]) await pushBlob(name, bytes);
  const type = { "content-type": ociManifest };
  expect((await ask("PUT", `${name}/manifests/${tag}`, manifest, type)).status).toBe(201);
}

const kept = async () => await readdir(join(dataRoot, "images/blobs/sha256"));

test("returns a manifest byte for byte by tag and by digest, also after a restart", async () => {
  await push("team/app", "1");
  await server.close();
  await open();
  for (const reference of ["1", sum(manifest)]) {
    const answer = await ask("GET", `team/app/manifests/${reference}`);
    expect(await answer.text()).toBe(manifest);
    expect(answer.headers.get("content-type")).toBe(ociManifest);
    expect(answer.headers.get("docker-content-digest")).toBe(sum(manifest));
  }
  expect(await (await ask("GET", `team/app/blobs/${sum(layer)}`)).text()).toBe(layer);
});

test("keeps blobs for a day after their manifest is deleted, then frees their space", async () => {
  await push("team/app", "1");
  await images.prune({ danglingOnly: false, fits: () => true });
  nowMs += 2 * retentionMs;
  await registry.removeExpired();
  expect(await kept()).toHaveLength(3);

  expect((await ask("DELETE", `team/app/manifests/${sum(manifest)}`)).status).toBe(202);
  await registry.removeExpired();
  expect(await kept()).toHaveLength(2);
  nowMs += retentionMs + 1;
  await registry.removeExpired();
  expect(await kept()).toEqual([]);
  expect((await ask("GET", "team/app/tags/list")).status).toBe(404);
});

test("resumes an interrupted upload, also after a restart", async () => {
  const begun = await ask("POST", "team/app/blobs/uploads/");
  const place = begun.headers.get("location") ?? "";
  const half = layer.slice(0, 1_000);
  await new Promise<void>((resolve) => {
    const headers = { "content-length": String(layer.length) };
    const cut = request(new URL(place, base), { method: "PATCH", headers });
    cut.once("error", () => resolve());
    cut.write(half);
    const look = async () => {
      const range = (await ask("GET", place)).headers.get("range");
      if (range === "0-999") cut.destroy();
      else setImmediate(look);
    };
    void look();
  });
  await server.close();
  await open();
  const { status, headers } = await ask("GET", place);
  expect([status, headers.get("range")]).toEqual([204, "0-999"]);

  const wrong = await ask("PATCH", place, "x", { "content-range": "5-5" });
  expect([wrong.status, wrong.headers.get("range")]).toEqual([416, "0-999"]);
  const rest = { "content-range": `1000-${layer.length - 1}` };
  const last = await ask("PUT", `${place}?digest=${sum(layer)}`, layer.slice(1_000), rest);
  expect(last.status).toBe(201);
  expect(await (await ask("GET", `team/app/blobs/${sum(layer)}`)).text()).toBe(layer);
});

test("paginates names with Link headers", async () => {
  for (const tag of ["b", "a", "c", "10"]) await push("team/app", tag);
  const first = await ask("GET", "team/app/tags/list?n=3");
  expect(await first.json()).toEqual({ name: "team/app", tags: ["10", "a", "b"] });
  const next = /<([^>]+)>; rel="next"/.exec(first.headers.get("link") ?? "")?.[1] ?? "";
  const second = await ask("GET", next);
  expect(await second.json()).toEqual({ name: "team/app", tags: ["c"] });
  expect(second.headers.get("link")).toBeNull();
  await push("other", "1");
  expect(await (await ask("GET", "_catalog")).json()).toEqual({
    repositories: ["other", "team/app"],
  });
});

describe("errors", () => {
  const broken = manifest.replace(sum(layer), sum("nobody pushed this"));
  test.each([
    ["GET", "team/app/manifests/2", undefined, 404, "MANIFEST_UNKNOWN"],
    ["GET", `team/app/blobs/${sum("x")}`, undefined, 404, "BLOB_UNKNOWN"],
    ["GET", "team/app/blobs/sha256:x", undefined, 400, "DIGEST_INVALID"],
    ["GET", "Team/app/tags/list", undefined, 400, "NAME_INVALID"],
    ["GET", "nobody/tags/list", undefined, 404, "NAME_UNKNOWN"],
    ["GET", "team/app/tags/list?n=x", undefined, 400, "PAGINATION_NUMBER_INVALID"],
    ["GET", `team/app/blobs/uploads/${"0".repeat(32)}`, undefined, 404, "BLOB_UPLOAD_UNKNOWN"],
    ["GET", "team/app/blobs/uploads/..%2f..%2fnames.json", undefined, 404, "BLOB_UPLOAD_UNKNOWN"],
    ["POST", `team/app/blobs/uploads/?digest=${sum("x")}`, "y", 400, "DIGEST_INVALID"],
    ["PUT", "team/app/manifests/2", "{", 400, "MANIFEST_INVALID"],
    ["PUT", "team/app/manifests/2", '{"schemaVersion":1}', 400, "MANIFEST_INVALID"],
    ["PUT", "team/app/manifests/2", broken, 400, "MANIFEST_BLOB_UNKNOWN"],
    ["PUT", `team/app/manifests/${sum("x")}`, manifest, 400, "DIGEST_INVALID"],
    ["PUT", "team/app/manifests/-", manifest, 400, "TAG_INVALID"],
    ["DELETE", `team/app/blobs/${sum(layer)}`, undefined, 403, "DENIED"],
    ["POST", "team/app/manifests/2", "", 405, "UNSUPPORTED"],
  ])("%s %s: %#", async (method, path, body, status, code) => {
    await push("team/app", "1");
    const answer = await ask(method, path, body, { "content-type": "" });
    const { errors } = (await answer.json()) as { readonly errors: readonly { code: string }[] };
    expect([answer.status, errors[0]?.code]).toEqual([status, code]);
    // The earlier push is untouched.
    expect(await (await ask("GET", "team/app/manifests/1")).text()).toBe(manifest);
  });
});

test("admits only users in the password file, and applies changes to it immediately", async () => {
  await server.close();
  const path = join(dataRoot, "htpasswd");
  await writeFile(path, "shoal:$2b$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O\n");
  await open({ passwords: new Passwords(path) });
  const as = async (user: string) => {
    const authorization = `Basic ${Buffer.from(user).toString("base64")}`;
    return (await ask("GET", "", undefined, { authorization })).status;
  };
  expect((await ask("GET", "")).headers.get("www-authenticate")).toBe(
    'Basic realm="Shoal registry"',
  );
  expect([await as("shoal:sesame"), await as("shoal:x"), await as("ana:sesame")]).toEqual([
    200, 401, 401,
  ]);
  await writeFile(path, "# nobody\n");
  expect(await as("shoal:sesame")).toBe(401);
});

test("accepts a route only with passwords, and limits the requests that wait for a hash", async () => {
  expect(server.serveConnection).toBeNull();
  await server.close();
  const path = join(dataRoot, "htpasswd");
  await writeFile(path, "shoal:$2b$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O\n");
  const passwords = new Passwords(path);
  await open({ passwords });
  expect(server.serveConnection).not.toBeNull();
  const check = (user: string) =>
    passwords.authenticate(`Basic ${btoa(user)}`).catch(({ code }: RegistryError) => code);
  const guesses = Array.from({ length: 4 * pendingPasswordsMax }, (_, n) => check(`shoal:${n}`));
  expect(new Set(await Promise.all(guesses))).toEqual(new Set([false, "TOOMANYREQUESTS"]));
  expect(await check("shoal:sesame")).toBe(true);
});

test("serves the current certificate on each connection, and closes connections while there is none", async () => {
  await server.close();
  const root = await certificateAuthority.createRoot(Date.now() as InstantMs);
  const issue = async (nodeId: string): Promise<ServerCertificate> => {
    const key = await createNodeKey();
    const subject = { nodeId, clusterId: "c", role: "manager" } as const;
    const now = Date.now() as InstantMs;
    const certificatePem = await certificateAuthority.sign(root, key.csrPem, subject, 60_000, now);
    return { certificatePem, keyPem: key.keyPem };
  };
  let current: ServerCertificate | null = null;
  await open({ certificate: () => current });
  const { hostname: host, port } = new URL(base);
  const nameSeen = () =>
    new Promise<string>((resolve) => {
      const options = { host, port, path: "/v2/", ca: root.certificatePem, agent: false };
      const asked = secureRequest(
        { ...options, checkServerIdentity: () => undefined },
        (response) => {
          const { subject } = (response.socket as TLSSocket).getPeerCertificate();
          response.resume();
          resolve(`${response.statusCode} ${String(subject.CN)}`);
        },
      );
      asked.once("error", () => resolve("refused"));
      asked.end();
    });
  expect(await nameSeen()).toBe("refused");
  for (const id of ["n1", "n2"]) {
    current = await issue(id);
    expect(await nameSeen()).toBe(`200 ${id}`);
  }
  // Swarm nodes trust that root for any address. Other clients still reject a mismatched host name.
  const transport = new Transport({});
  const known = { authorities: [root.certificatePem], certificate: null, key: null, verify: true };
  const send = async (tls: EndpointTls) => {
    const { signal } = new AbortController();
    const url = `https://${host}:${port}/v2/`;
    const answer = await transport.send({ method: "GET", url, headers: {}, signal }, tls);
    answer.discardBody();
    return answer.status;
  };
  expect(await send({ ...known, swarmRoot: root.certificatePem })).toBe(200);
  await expect(send(known)).rejects.toThrow("does not match certificate");
  await transport.close();
});

test("fetches an unknown image from Docker Hub once, and rejects pushes to the copy", async () => {
  const asked: string[] = [];
  await server.close();
  const origin = (parts: OriginParts) =>
    new HubCopies({
      ...parts,
      log: silentLog,
      signal: new AbortController().signal,
      source: (name) => ({
        async manifest(reference) {
          asked.push(`${name} ${reference}`);
          if (name !== "library/busybox") throw failure("not-found", "unknown");
          const descriptor = { mediaType: ociManifest, digest: sum(manifest), size: 0 };
          return { descriptor, bytes: new TextEncoder().encode(manifest) };
        },
        async blob({ digest }) {
          asked.push(digest);
          return Readable.from([Buffer.from(digest === sum(layer) ? layer : "{}")]);
        },
      }),
    });
  await open({ origin });
  for (let time = 0; time < 2; time++) {
    const found = await ask("GET", "library/busybox/manifests/latest");
    expect(await found.text()).toBe(manifest);
    expect(await (await ask("GET", `library/busybox/blobs/${sum(layer)}`)).text()).toBe(layer);
  }
  expect(asked).toEqual(["library/busybox latest", sum(layer)]);
  expect((await ask("GET", "team/none/manifests/1")).status).toBe(404);
  expect((await ask("POST", "library/busybox/blobs/uploads/")).status).toBe(403);
  await push("team/app", "1");
  expect(asked).not.toContain("team/app 1");
});
