/**
 * Verifies that an image pushed to one manager's registry survives the loss of that manager. Uses
 * two registries that share a replicated store and fetch blobs from each other.
 */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import { testNode } from "../../manager/testing/rows.ts";
import { instant } from "../../model/testing/rows.ts";
import type { SharedBlobs } from "../../specs/image/image-store.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup, Store } from "../../store/types.ts";
import { openImageStore } from "../store/store.ts";
import { HostedRegistry } from "./registry.ts";
import { Repositories } from "./repositories.ts";
import { SwarmCopies } from "./swarm-copies.ts";
import { Uploads } from "./uploads.ts";

const sum = (bytes: string) => `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
const type = "application/vnd.oci.image.manifest.v1+json";
const layer = "the layer";
const manifestOf = (version: number) =>
  JSON.stringify({
    schemaVersion: 2,
    mediaType: type,
    annotations: { version: String(version) },
    config: { mediaType: "application/vnd.oci.empty.v1+json", digest: sum("{}"), size: 2 },
    layers: [{ mediaType: "text/plain", digest: sum(layer), size: layer.length }],
  });

interface TestNode {
  readonly registry: HostedRegistry;
  readonly uploads: Uploads;
  readonly copies: SwarmCopies;
  readonly blobs: SharedBlobs;
  isUp: boolean;
  /** False if the node is not in a swarm. */
  isManager: boolean;
}
let root: string;
let store: Store;
let nodes: Map<string, TestNode>;

const write = (group: ActionGroup) => {
  const body = { proposalId: "p", at: instant(1), groups: [group] };
  const [result] = store.apply(store.view().index + 1, body).results;
  if (result?.ok === false) throw failure("out-of-sequence", result.reason);
};

beforeEach(async () => {
  root = await mkdtemp("/tmp/shoal-swarm-copies-");
  store = createStore(controlFeatures);
  nodes = new Map();
  for (const id of ["a", "b"]) {
    const manager = { raftId: id, address: `${id}:2377` };
    write([insertRow("nodes", testNode(id, { role: "manager", state: "ready", manager }))]);
    nodes.set(id, await openNode(id));
  }
});
afterEach(async () => {
  await rm(root, { recursive: true, force: true });
});

async function openNode(id: string): Promise<TestNode> {
  const dataRoot = join(root, id);
  const clock = { now: () => Date.now() as InstantMs, wakeAt: () => () => {} };
  const log = silentLog;
  const repositories = new Repositories(dataRoot);
  await repositories.open();
  const { blobs } = await openImageStore({
    dataRoot,
    unpack: () => Promise.reject(failure("internal", "no layer is unpacked here")),
    pack: async () => Readable.from([]),
    clock,
    log,
    machine: "x86_64",
    neededElsewhere: (digest) => repositories.isReferenced(digest),
  });
  const parts = { repositories, blobs, clock };
  const copies = new SwarmCopies({
    ...parts,
    log,
    servesClients: true,
    signal: new AbortController().signal,
    manager: () =>
      nodes.get(id)?.isManager === false
        ? null
        : {
            swarmId: "s",
            nodeId: id,
            view: async () => store.view(),
            change: async (decide) => write(decide(store.view())),
          },
    sources: (digest) => others(id, digest),
  });
  const uploads = new Uploads(dataRoot);
  const registry = new HostedRegistry({ ...parts, uploads, origin: null, swarm: copies });
  return { registry, uploads, copies, blobs, isUp: true, isManager: true };
}

async function* others(id: string, digest: string) {
  for (const [other, { blobs, isUp }] of nodes) {
    if (other === id || !isUp || !blobs.has(digest)) continue;
    const manifest = async (reference: string) => {
      const bytes = await blobs.get(reference);
      return { bytes, descriptor: { mediaType: "", digest: reference, size: bytes.length } };
    };
    const blob = (one: { readonly digest: string }) => blobs.open(one.digest, 0);
    yield { source: { manifest, blob } };
  }
}

function nodeOf(id: string): TestNode {
  const node = nodes.get(id);
  if (node === undefined) throw new Error(`there is no node ${id}`);
  return node;
}

async function push(id: string, tag: string, version = 1): Promise<string> {
  const { registry, uploads } = nodeOf(id);
  for (const bytes of [layer, "{}"]) {
    const upload = await registry.beginUpload("team/app");
    const piece = { bytes: Readable.from([Buffer.from(bytes)]), stop: () => {}, offset: null };
    await uploads.write(upload, piece);
    await registry.finishUpload("team/app", upload, sum(bytes));
  }
  const bytes = new TextEncoder().encode(manifestOf(version));
  return (await registry.putManifest("team/app", tag, bytes, type, [])).digest;
}

const tagsOn = (id: string) => {
  const all = [...nodeOf(id).registry.names()].map((name) => nodeOf(id).registry.repository(name));
  return Object.fromEntries(all.flatMap(({ tags }) => [...tags]));
};

test("an image pushed to one manager is complete on the other after the first is lost", async () => {
  const digest = await push("a", "1");
  await nodeOf("b").copies.sync();
  nodeOf("a").isUp = false;
  const { registry, blobs } = nodeOf("b");
  expect((await registry.manifest("team/app", "1")).digest).toBe(digest);
  const { sha256 } = await registry.blob("team/app", sum(layer));
  expect(Buffer.from(await blobs.get(sha256)).toString()).toBe(layer);
  expect([...store.view().table("hostedManifests").all()].map((row) => row.nodes)).toEqual([
    ["a", "b"],
  ]);
});

test("propagates moved tags and deleted manifests to all managers", async () => {
  const first = await push("a", "latest");
  await nodeOf("b").copies.sync();
  const second = await push("b", "latest", 2);
  await nodeOf("a").copies.sync();
  expect(tagsOn("a")).toEqual({ latest: second });
  expect(tagsOn("b")).toEqual({ latest: second });
  await nodeOf("a").registry.deleteManifest("team/app", second);
  await nodeOf("b").copies.sync();
  expect(tagsOn("b")).toEqual({});
  expect((await nodeOf("b").registry.manifest("team/app", first)).digest).toBe(first);
});

test("publishes images pushed before joining a swarm, and keeps them when the node leaves", async () => {
  nodeOf("a").isManager = false;
  const digest = await push("a", "1");
  nodeOf("a").isManager = true;
  await nodeOf("a").copies.sync();
  await nodeOf("b").copies.sync();
  expect(tagsOn("b")).toEqual({ 1: digest });
  nodeOf("a").isManager = false;
  await nodeOf("a").copies.sync();
  expect(tagsOn("a")).toEqual({ 1: digest });
});
