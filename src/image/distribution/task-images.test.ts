/**
 * Verifies that tasks get their images, or a clear error. Uses a registry on loopback and a fake
 * store that records only names.
 */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import { connectMs } from "../../io/http-client/limits.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { Image } from "../../model/image.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import type { TaskImages } from "../../specs/image/task-images.ts";
import type { NamedImage } from "../../wire/session.ts";
import { RegistryClient } from "../registry-client/client.ts";
import { sendJson, serveRegistry, type TestServer } from "../registry-client/testing/server.ts";
import { withPinnedCopies } from "./pinned-copies.ts";
import { createTaskImages } from "./task-images.ts";

const digest = `sha256:${"a".repeat(64)}`;
const { signal } = new AbortController();
let registry: TestServer;
let client: RegistryClient;
let here: Set<string>;
/** The local image names that were pulled from a registry. */
let pulled: Set<string>;
let pulls: string[];
let told: string[];
let named: Map<string, NamedImage>;
let peers: { readonly digest: string; readonly source: BlobSource }[];
/** The nodes that have run an image, other than the managers. */
let holders: typeof peers;
let images: TaskImages;
/** The HTTP status with which the registry rejects every request. */
let refusal: number | null;
let warnings: unknown[];

beforeEach(async () => {
  registry = await serveRegistry(({ path, headers }, response) => {
    const known = path.endsWith("/manifests/1") || path.endsWith(digest);
    const errors = [{ code: "MANIFEST_UNKNOWN", message: "manifest unknown" }];
    if (refusal !== null) sendJson(response, refusal, {});
    else if (path.includes("/secret/") && headers.authorization === undefined) {
      sendJson(response, 401, {}, { "www-authenticate": 'Basic realm="x"' });
    } else if (known) sendJson(response, 200, { layers: [] });
    else sendJson(response, 404, { errors });
  });
  const settings = {
    registryMirrors: [`http://${registry.host}`],
    insecureRegistries: [],
    certificatesDirectory: "/nonexistent",
  };
  client = new RegistryClient({
    settings,
    environment: {},
    clock: systemClock,
    random: systemRandom,
  });
  here = new Set();
  pulled = new Set();
  pulls = [];
  told = [];
  refusal = null;
  warnings = [];
  peers = [];
  holders = [];
  named = new Map();
  const store: Pick<ImageStore, "find" | "pull" | "holds"> = {
    find(name) {
      const image: Partial<Image> = {
        id: name,
        tags: name === "db" ? ["db:latest"] : [],
        createdAt: 2 as InstantMs,
        digests: pulled.has(name) ? [`${name.replace(/:\w+$/, "")}@${digest}`] : [],
      };
      return here.has(name) ? (image as Image) : null;
    },
    holds: () => false,
    async *pull(name, source, { signal: ends, isOwn }) {
      pulls.push(name);
      await source.manifest(name.includes("@") ? "1" : (name.split(":").at(-1) ?? ""), ends);
      yield { id: "1", status: "Pulling from x", current: null, total: null };
      here.add(name);
      if (!isOwn) pulled.add(name);
    },
  };
  images = createTaskImages({
    images: store as ImageStore,
    client,
    peers: async function* () {
      yield* peers;
    },
    holders: async () =>
      holders.length === 0
        ? null
        : async function* () {
            yield* holders;
          },
    named: async (name) => named.get(name) ?? null,
    clock: systemClock,
    log: { ...silentLog, warn: (fields) => warnings.push(fields) },
  });
});
afterEach(async () => {
  await client.close();
  await registry.close();
});

const fetch = (image: string, registryAuth: string | null = null) =>
  images.fetch({ image, registryAuth }, (message) => told.push(message), signal);

test("pulls a missing image once for all tasks that need it", async () => {
  const image = `${registry.host}/a:1`;
  await Promise.all([fetch(image), fetch(image), fetch(image)]);
  expect(pulls).toEqual([image]);
  // On a slow host, layer progress may be reported as well.
  expect(told.filter((message) => message === `pulling ${image}`)).toHaveLength(1);
});

test("does not pull a pinned image or ID that exists locally, and fails for a missing ID", async () => {
  const id = "b".repeat(64);
  here.add(`x:1@${digest}`).add(id);
  await fetch(`x:1@${digest}`);
  await fetch(id);
  expect(pulls).toEqual([]);
  await expect(fetch("c".repeat(64))).rejects.toThrow(`No such image: ${"c".repeat(64)}`);
});

test("a task cannot select an image by a short prefix of its ID", async () => {
  for (const name of ["3f", "sha256:3f", "db"]) here.add(name);
  refusal = 404;
  for (const name of ["3f", "sha256:3f"])
    await expect(fetch(name)).rejects.toThrow("No such image");
  await fetch("db");
});

test("uses the local image when the registry does not have it", async () => {
  const image = `${registry.host}/a:local`;
  here.add(image);
  await fetch(image);
  expect(pulls).toEqual([image]);
  expect(told).toEqual([]);
});

test.each([
  ["app:1", "built", false],
  ["app:1", "pulled", true],
  ["ana/app:1", "built", true],
])("for %s that was %s locally, Docker Hub is queried: %s", async (image, how, isAsked) => {
  here.add(image);
  if (how === "pulled") pulled.add(image);
  await fetch(image);
  expect(pulls).toEqual(isAsked ? [image] : []);
});

test.each([true, false])(
  "a copy of a manager's image is marked as local to the swarm: %s",
  async (isOwn) => {
    const manifest = { descriptor: { mediaType: "", digest, size: 0 }, bytes: new Uint8Array() };
    const blob = () => Promise.reject(failure("unavailable", "gone"));
    peers = [{ digest, source: { blob, manifest: async () => manifest } }];
    named.set("app:1", { id: digest, createdAt: 1, isOwn });
    await fetch("app:1");
    expect([here.has("app:1"), pulled.has("app:1")]).toEqual([true, !isOwn]);
  },
);

test("queries an unresponsive registry only once for images that exist locally", async () => {
  const { host } = registry;
  await registry.close();
  here.add(`${host}/a:1`).add(`${host}/b:1`);
  await fetch(`${host}/a:1`);
  await fetch(`${host}/b:1`);
  expect(pulls).toEqual([`${host}/a:1`]);
  await expect(fetch(`${host}/c:1`)).rejects.toThrow("No such image");
  expect(pulls).toEqual([`${host}/a:1`, `${host}/c:1`]);
});

test.each([403, 429, 500])(
  "uses a pulled image with a warning after status %i, and retries for the next task",
  async (status) => {
    const image = `${registry.host}/a:1`;
    here.add(image);
    pulled.add(image);
    refusal = status;
    await Promise.all([fetch(image), fetch(image)]);
    expect(warnings).toMatchObject([{ image }]);
    expect(told).toEqual([expect.stringContaining("using the node's copy")]);
    refusal = null;
    await fetch(image);
    expect(pulls).toEqual([image, image]);
    expect(warnings).toHaveLength(1);
  },
);

test("a manager's copy of a registry's tag is checked against the registry", async () => {
  const image = `${registry.host}/a:1`;
  const manifest = { descriptor: { mediaType: "", digest, size: 0 }, bytes: new Uint8Array() };
  const blob = () => Promise.reject(failure("unavailable", "gone"));
  peers = [{ digest, source: { blob, manifest: async () => manifest } }];
  named.set(image, { id: digest, createdAt: 1, isOwn: false });
  await fetch(image);
  expect(registry.requests.at(-1)?.path).toBe("/v2/a/manifests/1");
});

test("rejects an unknown image with the registry's error", async () => {
  const name = `${registry.host}/a`;
  const reason = `manifest for ${name}:none not found: manifest unknown: manifest unknown`;
  await expect(fetch(`${name}:none`)).rejects.toMatchObject({
    code: "not-found",
    message: `No such image: ${name}:none (registry: ${reason}; nodes: no manager has it)`,
  });
});

test("pulls a private image only with the service's credentials", async () => {
  const image = `${registry.host}/secret/a:1`;
  await expect(fetch(image)).rejects.toThrow("no basic auth credentials");
  const auth = Buffer.from(JSON.stringify({ username: "ana", password: "x" })).toString(
    "base64url",
  );
  await fetch(image, auth);
  expect(here.has(image)).toBe(true);
});

test("fetches a pinned image from another node, and tries the next node on failure", async () => {
  const bad: BlobSource = {
    blob: () => Promise.reject(failure("unavailable", "gone")),
    manifest: () => Promise.reject(failure("unavailable", "gone")),
  };
  const bytes = new Uint8Array();
  const descriptor = { mediaType: "", digest, size: 0 };
  peers = [
    { digest, source: bad },
    { digest, source: { ...bad, manifest: async () => ({ descriptor, bytes }) } },
  ];
  await fetch(`mine:1@${digest}`);
  expect(pulls).toEqual([`mine@${digest}`, `mine@${digest}`]);
  expect(registry.requests).toEqual([]);
});

test("a full disk remains the reported cause, whatever other nodes would answer", async () => {
  const failing = (error: Error) => {
    const reject = () => Promise.reject(error);
    return { digest, source: { blob: reject, manifest: reject } };
  };
  const full = Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
  peers = [failing(full), failing(failure("unavailable", "gone"))];
  refusal = 404;
  await expect(fetch(`mine:1@${digest}`)).rejects.toThrow("no space left on device");
});

test("replaces a local image with an older one that has got its name since", async () => {
  const asked: string[] = [];
  const source: BlobSource = {
    blob: () => Promise.reject(failure("unavailable", "gone")),
    async manifest(reference) {
      asked.push(reference);
      return { descriptor: { mediaType: "", digest, size: 0 }, bytes: new Uint8Array() };
    },
  };
  peers = [{ digest, source }];
  const name = `${registry.host}/moved:own`;
  here.add(name);
  named.set(name, { id: digest, createdAt: 1, namedAt: 3, isOwn: true });
  await fetch(name);
  expect(asked).toEqual([digest]);
});

test("fetches a name without a digest from a manager, and replaces a local image only with a newer one", async () => {
  const bytes = new Uint8Array();
  const asked: string[] = [];
  const source: BlobSource = {
    blob: () => Promise.reject(failure("unavailable", "gone")),
    async manifest(reference) {
      asked.push(reference);
      return { descriptor: { mediaType: "", digest, size: 0 }, bytes };
    },
  };
  peers = [{ digest, source }];
  // None of these images exist in the registry.
  const nameOf = (name: string) => `${registry.host}/${name}:own`;
  here.add(nameOf("old")).add(nameOf("fresh"));
  named.set(nameOf("missing"), { id: digest, createdAt: 1, isOwn: true });
  named.set(nameOf("old"), { id: digest, createdAt: 3 });
  named.set(nameOf("fresh"), { id: digest, createdAt: 2 });
  await fetch(nameOf("missing"));
  expect(registry.requests).toEqual([]);
  expect(asked).toEqual([digest]);
  await fetch(nameOf("old"));
  expect(asked).toEqual([digest, digest]);
  await fetch(nameOf("fresh"));
  expect(asked).toEqual([digest, digest]);
});

test.each([
  [500, `1@${digest}`, true],
  [404, `1@${digest}`, true],
  [403, `1@${digest}`, false],
  [500, "1", false],
])(
  "after status %i for a:%s, another worker serves the image: %s",
  async (status, tag, isServed) => {
    const descriptor = { mediaType: "", digest, size: 0 };
    const source: BlobSource = {
      manifest: async () => ({ descriptor, bytes: new Uint8Array() }),
      blob: () => Promise.reject(new Error("the image has no layers")),
    };
    holders = [{ digest, source }];
    refusal = status;
    const outcome = await fetch(`${registry.host}/a:${tag}`).then(() => "served", String);
    expect(outcome).toContain(isServed ? "served" : "No such image");
  },
);

test("a registry that accepts connections but never responds delays a task only briefly", async () => {
  const silent = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  onTestFinished(() => void silent.close());
  await once(silent, "listening");
  const image = `127.0.0.1:${(silent.address() as AddressInfo).port}/a:1`;
  here.add(image);
  const startedAt = performance.now();
  await fetch(image);
  expect(performance.now() - startedAt).toBeLessThan(connectMs / 2);
});

test("a tag that cannot be pulled runs the copy that the same stack has pinned", async () => {
  const tag = `${registry.host}/a:1`;
  const pin = `${tag}@${digest}`;
  const find = (name: string) => (here.has(name) ? ({} as Image) : null);
  const copies = withPinnedCopies(images, { find }, new Map());
  const fetchFor = (scope: string, image: string) =>
    copies.fetch({ image, registryAuth: null }, (message) => told.push(message), signal, {
      kind: "task",
      id: "t",
      scope,
    });
  await fetchFor("shop", pin);
  for (refusal of [401, 503]) {
    await fetchFor("shop", tag);
    expect(told.at(-1)).toContain(`using the node's copy ${pin}`);
    await expect(fetchFor("blog", tag)).rejects.toThrow("No such image");
    await expect(fetchFor("shop", `${registry.host}/a:2`)).rejects.toThrow("No such image");
  }
  expect([copies.findCopy(tag, "shop"), copies.findCopy(tag, "blog")]).toEqual([pin, null]);
  here.delete(pin);
  await expect(fetchFor("shop", tag)).rejects.toThrow("No such image");
  here.add(pin);
  // The registry's image takes precedence again when it can be pulled.
  refusal = null;
  await fetchFor("shop", tag);
  expect(copies.findCopy(tag, "shop")).toBeNull();
});
