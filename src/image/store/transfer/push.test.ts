/**
 * Verifies that a pushed image is pulled back with the same IDs and digests, and that nothing is
 * uploaded twice. Uses an image store and Debian's docker-registry on loopback.
 */
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { Readable } from "node:stream";
import { gunzipSync } from "node:zlib";
import { packTar } from "modern-tar";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { systemRandom } from "../../../io/host/system-random.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import { silentLog } from "../../../lib/log.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import { RegistryClient } from "../../registry-client/client.ts";
import { PushTarget } from "../../registry-client/push-target.ts";
import { Repository } from "../../registry-client/repository.ts";
import {
  type DebianRegistry,
  hasDebianRegistry,
  startDebianRegistry,
} from "../../registry-client/testing/debian-registry.ts";
import { openImageStore } from "../store.ts";

const { signal } = new AbortController();
const digestOf = (bytes: Uint8Array | string) =>
  `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
/** A clock on which retry delays elapse immediately. */
const clock: Clock = {
  now: systemClock.now,
  wakeAt: (_at, callback) => systemClock.wakeAt(after(systemClock.now(), 0), callback),
};

let folder: string;
let registry: DebianRegistry;
let client: RegistryClient;
let store: ImageStore;

beforeAll(async () => {
  folder = mkdtempSync("/tmp/shoal-push-");
  if (hasDebianRegistry) registry = await startDebianRegistry(folder, "registry");
  client = new RegistryClient({
    settings: { registryMirrors: [], insecureRegistries: [], certificatesDirectory: folder },
    environment: {},
    clock,
    random: systemRandom,
  });
});
afterAll(async () => {
  await client.close();
  registry?.stop();
  rmSync(folder, { recursive: true, force: true });
});
beforeEach(async () => {
  store = await openStore();
});

async function openStore(): Promise<ImageStore> {
  return await openImageStore({
    dataRoot: mkdtempSync(join(folder, "data-")),
    unpack: async (archive, diffId, destination) => {
      const packed = readFileSync(archive);
      const plain = packed[0] === 0x1f ? gunzipSync(packed) : packed;
      expect(digestOf(plain)).toBe(diffId);
      mkdirSync(destination);
      execFileSync("tar", ["-x", "-C", destination], { input: plain });
      return { diffId: digestOf(plain), bytes: plain.byteLength };
    },
    pack: async () => Readable.from([]),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
}

/** Loads a two-layer image whose top layer has `size` incompressible bytes, and returns its ID. */
async function loaded(tag: string, size = 1_000): Promise<string> {
  const file = (name: string, body: Uint8Array | string) => ({
    header: { name, size: Buffer.byteLength(body), type: "file" as const },
    body: typeof body === "string" ? Buffer.from(body) : body,
  });
  const layers = [await packTar([file("a", "a")]), await packTar([file("b", randomBytes(size))])];
  const config = JSON.stringify({
    os: "linux",
    architecture: "amd64",
    rootfs: { type: "layers", diff_ids: layers.map(digestOf) },
  });
  const Layers = layers.map((_, at) => `${at}.tar`);
  const archive = await packTar([
    file("c.json", config),
    ...layers.map((layer, at) => file(`${at}.tar`, layer)),
    file("manifest.json", JSON.stringify([{ Config: "c.json", RepoTags: [tag], Layers }])),
  ]);
  for await (const _line of store.load(Readable.from([archive])));
  return digestOf(config);
}

async function push(from: ImageStore, name: string): Promise<readonly string[]> {
  const lines: string[] = [];
  const target = new PushTarget(client, parseReference(name), null);
  for await (const line of from.push(name, target, signal)) {
    if (!("digest" in line) && line.status !== "Pushing") lines.push(line.status);
  }
  return lines;
}
async function pull(to: ImageStore, name: string): Promise<void> {
  const source = new Repository(client, parseReference(name), null);
  for await (const _line of to.pull(name, source, { platform: null, signal }));
}
const countOf = (lines: readonly string[], status: string) =>
  lines.filter((line) => line === status).length;

test.skipIf(!hasDebianRegistry)("uploads an image once and pulls it back unchanged", async () => {
  const name = `${registry.host}/a/first:1`;
  const id = await loaded(name);
  const first = await push(store, name);
  expect(first[0]).toBe(`The push refers to repository [${registry.host}/a/first]`);
  expect(countOf(first, "Pushed")).toBe(2);
  const [told] = first.slice(-1);
  expect(told).toMatch(/^1: digest: sha256:[0-9a-f]{64} size: \d+$/);

  const again = await push(store, name);
  expect(countOf(again, "Layer already exists")).toBe(2);
  expect(again.at(-1)).toBe(told);

  await store.tag(name, `${registry.host}/a/second:1`);
  const mounted = await push(store, `${registry.host}/a/second:1`);
  expect(countOf(mounted, "Mounted from a/first")).toBe(2);
  expect(mounted.at(-1)).toBe(told);

  const other = await openStore();
  await pull(other, name);
  const image = await other.get(name);
  expect(image.id).toBe(id);
  expect(image.digests).toEqual([`${registry.host}/a/first@${/sha256:\w+/.exec(told ?? "")}`]);
  await other.tag(name, `${registry.host}/b/third:x`);
  const third = await push(other, `${registry.host}/b/third:x`);
  expect(third.at(-1)).toBe(told?.replace("1:", "x:"));
});

test.skipIf(!hasDebianRegistry)("pushes all tags of a repository", async () => {
  const name = `${registry.host}/tags/all`;
  await loaded(`${name}:v1`);
  await store.tag(`${name}:v1`, `${name}:v2`);
  const lines = await push(store, name);
  expect(lines.filter((line) => /^v[12]: digest/.test(line))).toHaveLength(2);
});

test.skipIf(!hasDebianRegistry)("completes a push despite a dropped connection", async () => {
  const size = 8_000_000;
  const port = Number(registry.host.split(":")[1]);
  const proxy = await cuttingProxy(port, 5_000_000);
  const name = `127.0.0.1:${proxy.port}/cut/it:1`;
  await loaded(name, size);
  const lines = await push(store, name);
  proxy.server.close();
  expect(countOf(lines, "Pushed")).toBe(2);
  // This registry discards an interrupted upload, so the layer is sent again.
  expect(proxy.sent()).toBeGreaterThan(size);
  await pull(await openStore(), `${registry.host}/cut/it:1`);
});

test("rejects a missing image with Docker's message", async () => {
  await loaded("here:1");
  await expect(push(store, "none:1")).rejects.toThrow(
    "An image does not exist locally with the tag: none",
  );
  await expect(push(store, "here:2")).rejects.toThrow("tag does not exist: here:2");
});

/** Proxies to a loopback port, and drops the connection that carries byte number `cutAt`. */
async function cuttingProxy(port: number, cutAt: number) {
  let sent = 0;
  let cut = false;
  const server: Server = createServer((from) => {
    const to = connect(port, "127.0.0.1");
    for (const socket of [from, to]) socket.on("error", () => {});
    to.pipe(from);
    from.on("data", (chunk: Buffer) => {
      sent += chunk.byteLength;
      to.write(chunk);
      if (cut || sent < cutAt) return;
      cut = true;
      // The bytes received so far still reach the registry.
      to.end();
      from.destroy();
    });
    from.on("close", () => to.end());
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return { server, port: (server.address() as { port: number }).port, sent: () => sent };
}
