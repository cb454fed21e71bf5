/** Counts the requests of lookups and pulls at a mock registry on loopback that works like Docker Hub. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RegistryClient } from "../../image/registry-client/client.ts";
import {
  cachedManifestBytesMax,
  cachedManifestsMax,
  lookupMs,
  rateLimitPauseMs,
} from "../../image/registry-client/limits.ts";
import { ManifestCache } from "../../image/registry-client/manifest-cache.ts";
import { Repository } from "../../image/registry-client/repository.ts";
import { sendJson, serveRegistry } from "../../image/registry-client/testing/server.ts";
import { computeDigest } from "../../image/store/content/content-store.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { readCredentials } from "../../model/registry-auth.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { lookUpTag, resolveImage } from "./image-resolver.ts";
import { createVolumeLookup } from "./image-volumes.ts";

const { signal } = new AbortController();
const logins = { credentials: null, findLogins: async () => [], signal };
const platform = { os: "linux", architecture: "amd64" };
const contents = new Map<string, Buffer>();

function store(mediaType: string, content: object) {
  const bytes = Buffer.from(JSON.stringify({ mediaType, ...content }));
  contents.set(computeDigest(bytes), bytes);
  return { mediaType, digest: computeDigest(bytes), size: bytes.length };
}

const config = store("application/vnd.oci.image.config.v1+json", {
  ...platform,
  rootfs: { type: "layers", diff_ids: [] },
});
const single = store("application/vnd.oci.image.manifest.v1+json", {
  schemaVersion: 2,
  config,
  layers: [],
});
const index = store("application/vnd.oci.image.index.v1+json", {
  schemaVersion: 2,
  manifests: [{ ...single, platform }],
});

async function createDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "shoal-manifests-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

async function open() {
  const directory = await createDirectory();
  /** `refusals` has the status for each method. It does not apply to a user who has logged in. */
  const hub = { tag: index.digest, refusals: {} as Record<string, number>, headers: {}, now: 0 };
  const requests: string[] = [];
  const registry = await serveRegistry(({ method, path, headers: { authorization } }, response) => {
    if (path.startsWith("/token"))
      return sendJson(response, 200, { token: authorization ? "user" : "none" });
    const challenge = { "www-authenticate": `Bearer realm="http://${registry.host}/token"` };
    if (authorization === undefined) return sendJson(response, 401, {}, challenge);
    requests.push(method);
    const status = authorization === "Bearer user" ? undefined : hub.refusals[method];
    if (status !== undefined) return sendJson(response, status, {}, hub.headers);
    const digest = /sha256:.*/.exec(path)?.[0] ?? hub.tag;
    response.writeHead(200, { "docker-content-digest": digest }).end(contents.get(digest));
  });
  onTestFinished(() => registry.close());
  let expire = () => {};
  const clock: Clock = {
    now: () => hub.now as InstantMs,
    // Any wait of the client lasts longer than the lookup.
    wakeAt(at, fire) {
      if (at === hub.now + lookupMs) expire = fire;
      else queueMicrotask(expire);
      return () => {};
    },
  };
  /** Starts a manager that has no image. */
  const start = () => {
    const client = new RegistryClient({
      settings: { registryMirrors: [], insecureRegistries: [], certificatesDirectory: "/none" },
      environment: {},
      manifests: new ManifestCache(directory, silentLog),
      clock,
      random: systemRandom,
    });
    onTestFinished(() => client.close());
    const openBlob = () => Promise.reject(new Error("the store has no blobs"));
    const images = { find: () => null, holds: () => false, openBlob };
    const swarm = { pinned: () => null, named: async () => null, superseded: new Map() };
    return { client, images, ...swarm, clock, log: silentLog };
  };
  const reference = parseReference(`${registry.host}/team/db:1`);
  const resolve = (manager: ReturnType<typeof start>) =>
    resolveImage(manager, reference, null, signal);
  return { hub, start, reference, resolve, take: () => requests.splice(0).join(" ") };
}

test.each([
  ["an index", index, "HEAD GET"],
  ["a single platform", single, "HEAD GET GET"],
])(
  "an unchanged tag with %s costs one HEAD, also after a restart",
  async (_name, { digest }, first) => {
    const { hub, start, resolve, take } = await open();
    hub.tag = digest;
    const manager = start();
    const found = await resolve(manager);
    expect(found).toMatchObject({ descriptor: { digest }, platforms: [platform] });
    expect(take()).toBe(first);
    hub.refusals = { GET: 429 };
    for (const one of [manager, start()])
      expect([await resolve(one), take()]).toEqual([found, "HEAD"]);
  },
);

test("a moved tag is noticed, and a followed one never needs a GET", async () => {
  const { hub, start, reference, resolve, take } = await open();
  const manager = start();
  for (hub.tag of [index.digest, single.digest]) {
    expect([await lookUpTag(manager, reference, logins), take()]).toEqual([hub.tag, "HEAD"]);
    expect((await resolve(manager)).descriptor.digest).toBe(hub.tag);
    take();
  }
});

test("a followed tag is found at a registry that does not answer HEAD", async () => {
  const { hub, start, reference, take } = await open();
  hub.refusals = { HEAD: 405 };
  expect([await lookUpTag(start(), reference, logins), take()]).toEqual([index.digest, "HEAD GET"]);
});

test("the volumes of a project and a pull reuse the manifests, but only with the right to read them", async () => {
  const { hub, start, reference, resolve, take } = await open();
  const pinned = { ...reference, digest: index.digest };
  await resolve(start());
  take();
  await createVolumeLookup(start())(pinned, logins);
  expect(take()).toBe("HEAD GET GET");
  await createVolumeLookup(start())(pinned, logins);
  expect(take()).toBe("HEAD HEAD");
  const pull = () => new Repository(start().client, pinned, null).manifest(index.digest, signal);
  expect([(await pull()).descriptor, take()]).toEqual([index, "HEAD"]);
  hub.refusals = { HEAD: 403, GET: 403 };
  await expect(pull()).rejects.toThrow("denied");
  await expect(resolve(start())).rejects.toThrow("denied");
});

test("a status 429 is explained, and pauses the downloads until a login", async () => {
  const { hub, start, reference, resolve, take } = await open();
  const manager = start();
  const advice = `"shoal registry login ${reference.domain} -u USER --password-stdin"`;
  hub.refusals = { GET: 429 };
  const attempts: string[] = [];
  for (const pauses of [0, 0.9, 1, 2.9, 3]) {
    hub.now = pauses * rateLimitPauseMs;
    await expect(resolve(manager)).rejects.toThrow(advice);
    attempts.push(take());
  }
  expect(attempts).toEqual(["HEAD GET", "HEAD", "HEAD GET", "HEAD", "HEAD GET"]);
  const credentials = readCredentials({ username: "ci", password: "secret" });
  expect((await resolveImage(manager, reference, credentials, signal)).descriptor).toEqual(index);
});

test.each([{}, { "retry-after": "50" }])(
  "a status 429 for HEAD with %j is explained too",
  async (headers) => {
    const { hub, start, reference, resolve, take } = await open();
    const manager = start();
    Object.assign(hub, { refusals: { HEAD: 429 }, headers });
    await expect(resolve(manager)).rejects.toThrow("shoal registry login");
    await expect(lookUpTag(manager, reference, logins)).rejects.toThrow("shoal registry login");
    expect([take(), manager.client.isUnreachable(reference.domain)]).toEqual(["HEAD HEAD", false]);
  },
);

test("the cache drops its least recently used file, and ignores damaged and large ones", async () => {
  const directory = await createDirectory();
  const cache = new ManifestCache(directory, silentLog);
  const digestOf = (text: string) => computeDigest(Buffer.from(text));
  const has = async (text: string) => (await cache.get(digestOf(text))) !== null;
  await Promise.all(
    Array.from({ length: cachedManifestsMax }, (_, n) => cache.put(Buffer.from(`${n}`))),
  );
  await has("0");
  await cache.put(Buffer.from("last"));
  await cache.put(Buffer.alloc(cachedManifestBytesMax + 1));
  await writeFile(join(directory, digestOf("2").slice("sha256:".length)), "damaged");
  expect(await Promise.all(["0", "1", "2", "3", "last"].map(has))).toEqual([
    true,
    false,
    false,
    true,
    true,
  ]);
  expect(await readdir(directory)).toHaveLength(cachedManifestsMax);
});
