/**
 * Verifies that transfers succeed with a registry that takes minutes to respond. Uses a mock on
 * loopback that withholds responses, a short timeout and a fake clock.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { systemRandom } from "../../../io/host/system-random.ts";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { silentLog } from "../../../lib/log.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import { RegistryClient } from "../../registry-client/client.ts";
import { PushTarget } from "../../registry-client/push-target.ts";
import { Repository } from "../../registry-client/repository.ts";
import {
  type RecordedRequest,
  serveRegistry,
  type TestServer,
} from "../../registry-client/testing/server.ts";
import { computeDigest } from "../content/content-store.ts";
import { openImageStore } from "../store.ts";

const { signal } = new AbortController();
const tar = execFileSync("tar", ["-c", "-T", "/dev/null"]);
const layer = { mediaType: "application/vnd.oci.image.layer.v1.tar", digest: computeDigest(tar) };

let directory: string;
let registry: TestServer;
let answer: (asked: RecordedRequest, response: ServerResponse) => void;
let client: RegistryClient;
let store: ImageStore;
/** The durations of the timers that never fire, in milliseconds. */
let timers: number[];

/** A clock on which retry delays elapse immediately and longer timers never fire. */
const clock: Clock = {
  now: () => 0 as InstantMs,
  wakeAt(ms, callback) {
    if (ms < 10_000) return systemClock.wakeAt(systemClock.now(), callback);
    timers.push(ms);
    return () => {};
  },
};

beforeEach(async () => {
  timers = [];
  directory = mkdtempSync(join(tmpdir(), "shoal-slow-registry-"));
  registry = await serveRegistry((asked, response) => answer(asked, response));
  client = new RegistryClient({
    settings: { registryMirrors: [], insecureRegistries: [], certificatesDirectory: directory },
    environment: {},
    clock,
    random: systemRandom,
    blobWaitMs: 600,
  });
  store = await openImageStore({
    dataRoot: directory,
    unpack: async (archive, _diffId, destination) => {
      mkdirSync(destination);
      return { diffId: computeDigest(readFileSync(archive)), bytes: tar.byteLength };
    },
    pack: async () => Readable.from([tar]),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
});
afterEach(async () => {
  await client.close();
  await registry.close();
  rmSync(directory, { recursive: true });
});

test("a download waits for its first byte as long as the client allows, and longer on a retry", async () => {
  const waits = vi.spyOn(client, "blobWaitMs");
  let timersBeforeFirstByte: number[] = [];
  answer = (_asked, response) => {
    timersBeforeFirstByte = [...timers];
    if (registry.requests.length > 1) response.end(tar);
  };
  const source = new Repository(client, parseReference(`${registry.host}/a`), null);
  await store.blobs.fetch({ ...layer, size: tar.byteLength }, source, signal);
  expect(store.blobs.has(layer.digest)).toBe(true);
  expect(waits.mock.results.map(({ value }) => value)).toEqual([600, 1_200]);
  // The 30 s idle timeout of a download starts at the first byte.
  expect(timersBeforeFirstByte).not.toContain(30_000);
  expect(timers).toContain(30_000);
});

test("a layer that the registry stored after the timeout is not uploaded again", async () => {
  const stored: string[] = [];
  answer = ({ method, path }, response) => {
    const digest = /sha256:\w+/.exec(decodeURIComponent(path))?.[0] ?? "";
    if (method === "HEAD") response.writeHead(stored.includes(digest) ? 200 : 404).end();
    else if (method === "POST") response.writeHead(202, { location: "/upload" }).end();
    // The first upload is stored, but never confirmed.
    else if (stored.push(digest) > 1) response.writeHead(201).end();
  };
  const name = `${registry.host}/a:1`;
  const options = { reference: name, changes: [], message: "", platform: null };
  await store.importRoot(Readable.from([tar]), options);
  const lines: unknown[] = [];
  const target = new PushTarget(client, parseReference(name), null);
  for await (const line of store.push(name, target, signal)) lines.push(line);
  expect(lines).toContainEqual(expect.objectContaining({ status: "Pushed" }));
  // The layer, the configuration and the manifest.
  expect(stored).toHaveLength(3);
});
