/**
 * Verifies that an image on one node reaches the others, including under concurrent requests. Uses
 * real listeners on loopback with in-memory images.
 */
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { packTar } from "modern-tar";
import { afterEach, beforeEach, expect, test } from "vitest";
import { certificateAuthority, createNodeKey } from "../../../io/cluster/certificates.ts";
import {
  type ClusterListener,
  listenForCluster,
  type TlsIdentity,
} from "../../../io/cluster/listener.ts";
import { systemClock } from "../../../io/host/system-clock.ts";
import { findFreePort } from "../../../io/testing/free-port.ts";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { findNearPeers } from "../../distribution/peers.ts";
import { openImageStore } from "../store.ts";
import { computeDigest } from "./content-store.ts";
import { PeerBlobs, type PeerStore, referralBytesMin } from "./peer-blobs.ts";
import { findImageByName, findPeers, type PeerOptions } from "./peer-images.ts";

const { signal } = new AbortController();
const bytesOf = (text: string) => new TextEncoder().encode(text);
const layer = bytesOf("0123456789");
const config = bytesOf('{"os":"linux"}');
const id = computeDigest(config);
const descriptor = { mediaType: "application/x", digest: computeDigest(layer), size: layer.length };
const listeners: ClusterListener[] = [];
/** The address of the node that sent each blob. */
const senders: string[] = [];
/** The nodes that are still verifying their blobs. */
const verifying = new Set<string>();
/** The nodes that a manager names as near. */
let nearSources: readonly string[] = [];
let identity: TlsIdentity;
let managerIdentity: TlsIdentity;
/** Completes the blob transfers that a test has paused. */
let release: () => void;
let held: Promise<void>;

beforeEach(async () => {
  const now = Date.now() as InstantMs;
  const root = await certificateAuthority.createRoot(now);
  const key = await createNodeKey();
  const subject = { nodeId: "w1", clusterId: "c", role: "worker" } as const;
  const certificatePem = await certificateAuthority.sign(root, key.csrPem, subject, 60_000, now);
  identity = { caPem: root.certificatePem, certificatePem, keyPem: key.keyPem };
  const manager = { ...subject, role: "manager" } as const;
  const managerPem = await certificateAuthority.sign(root, key.csrPem, manager, 60_000, now);
  managerIdentity = { ...identity, certificatePem: managerPem };
  held = Promise.resolve();
  release = () => {};
});
afterEach(async () => {
  release();
  verifying.clear();
  for (const listener of listeners.splice(0)) await listener.close();
});

/** Starts a node with these blobs. It also has the image if the configuration is among them. */
async function serve(...blobs: readonly Uint8Array[]): Promise<string> {
  const content = new Map(blobs.map((bytes) => [computeDigest(bytes), bytes]));
  const store: PeerStore = {
    get: () => Promise.reject(failure("not-found", "no names here")),
    holds: (digest) => content.has(digest) && !verifying.has(address),
    verifies: () => verifying.has(address),
    async openBlob(digest, offset) {
      senders.push(address);
      const bytes = content.get(digest) ?? new Uint8Array();
      return (async function* () {
        await held;
        yield bytes.subarray(offset);
      })();
    },
    find: (digest) =>
      digest === id && content.has(id) ? ({ id } as ReturnType<ImageStore["find"]>) : null,
    contents: async () => ({
      id,
      config: { mediaType: "application/y", digest: id, size: config.length },
      layers: [{ diffId: descriptor.digest, blob: descriptor }],
      manifest: null,
      release: () => {},
    }),
  };
  const address = await listen(store);
  return address;
}

async function listen(store: PeerStore): Promise<string> {
  const port = await findFreePort();
  const blobsOf = new PeerBlobs(store, { ...systemClock, wakeAt: () => () => {} });
  const refuse = () => Promise.reject(failure("internal", "not asked here"));
  const handlers = {
    ca: () => ({}),
    join: refuse,
    renew: refuse,
    attachments: async () => ({}),
    session: () => {},
    raft: () => {},
    logs: async function* () {},
    blobs: blobsOf.handleRequest.bind(blobsOf),
    isLastKnownKey: () => false,
    taskApi: () => {},
    builtIn: () => () => {},
    volumeCopy: () => {},
    builder: () => {},
    logArchive: { acceptManager: () => {}, acceptCopies: () => {} },
    networkCheck: async () => ({}),
    disk: async () => ({}),
    registryLogins: async () => ({ logins: [] }),
    history: async () => ({}),
    usedImages: async () => ({ uses: [] }),
    snapshots: async () => [],
    volumeFiles: async () => {},
    volumes: async () => ({}),
    engine: () => {},
    relay: () => {},
    nodeRights: async () => ({}),
    imageHolders: (_image: string, _nodeId: string, isNear: boolean) => (isNear ? nearSources : []),
    access: { check: async () => {}, onChange: () => () => {} },
  };
  listeners.push(await listenForCluster("127.0.0.1", port, identity, "c", handlers, silentLog));
  return `127.0.0.1:${port}`;
}

const asking = (addresses: readonly string[], port = "1"): PeerOptions => ({
  addresses: () => addresses,
  identity: () => identity,
  port: () => port,
  clock: systemClock,
});

async function textOf(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  let text = "";
  for await (const chunk of bytes) text += Buffer.from(chunk).toString();
  return text;
}

async function sourceOf(options: PeerOptions, pin: string) {
  for await (const found of findPeers(options, pin, signal)) return found;
  return null;
}

test("an image pinned by ID resolves to its manifest and blobs", async () => {
  const nobody = `127.0.0.1:${await findFreePort()}`;
  const options = asking([nobody, await serve(), await serve(config, layer)]);
  const found = await sourceOf(options, id);
  if (found === null) throw new Error("no node has it");
  const { bytes } = await found.source.manifest(found.digest, signal);
  expect(JSON.parse(new TextDecoder().decode(bytes))).toMatchObject({
    config: { digest: id },
    layers: [descriptor],
  });
  expect(await textOf(await found.source.blob(descriptor, 0, signal))).toBe("0123456789");
  expect(await textOf(await found.source.blob(descriptor, 7, signal))).toBe("789");
  const missing = { ...descriptor, digest: `sha256:${"0".repeat(64)}` };
  await expect(found.source.blob(missing, 0, signal)).rejects.toMatchObject({ code: "not-found" });
});

test("a node that has only the configuration of an image is passed over", async () => {
  const pulling = bytesOf('{"os":"linux","rootfs":{}}');
  expect(await sourceOf(asking([await serve(pulling)]), computeDigest(pulling))).toBeNull();
});

test("finds no peer for an unknown digest", async () => {
  expect(await sourceOf(asking([await serve()]), id)).toBeNull();
});

test("a busy node refers requests to nodes that downloaded the blob from it", async () => {
  const first = await serve(config, layer);
  const second = await serve(layer);
  const taker = await sourceOf(asking([first], second.split(":")[1]), id);
  if (taker === null) throw new Error("no node has it");
  await textOf(await taker.source.blob(descriptor, 0, signal));
  held = new Promise((resolve) => {
    release = resolve;
  });
  const others = await sourceOf(asking([first], ""), id);
  if (others === null) throw new Error("no node has it");
  // Fill all send slots of the node. The next request is referred to the earlier recipient, which
  // has its own slots.
  const streams = await Promise.all(
    Array.from({ length: 5 }, () =>
      others.source.blob({ ...descriptor, size: 2 ** 30 }, 0, signal),
    ),
  );
  expect(senders.slice(-5).filter((sender) => sender === second)).toHaveLength(1);
  // A small blob does not wait for a send slot.
  streams.push(await others.source.blob(descriptor, 0, signal));
  expect(senders.at(-1)).toBe(first);
  release();
  expect(await Promise.all(streams.map(textOf))).toEqual(Array(6).fill("0123456789"));
});

test.each([
  ["has it", "taker"],
  ["has removed it", "source"],
  ["is gone", "source"],
] as const)("a large blob whose earlier recipient %s is sent by the %s", async (state, sender) => {
  const large = new Uint8Array(referralBytesMin);
  const wanted = { ...descriptor, digest: computeDigest(large), size: large.length };
  const kept = state === "has it" ? [large] : [];
  const nodes = {
    source: await serve(config, large),
    taker: state === "is gone" ? `127.0.0.1:${await findFreePort()}` : await serve(...kept),
  };
  const clock: Clock = {
    ...systemClock,
    wakeAt: (_, wake) => systemClock.wakeAt(systemClock.now(), wake),
  };
  for (const port of [nodes.taker.split(":")[1], ""]) {
    const found = await sourceOf({ ...asking([nodes.source], port), clock }, id);
    if (found === null) throw new Error("no node has it");
    expect((await textOf(await found.source.blob(wanted, 0, signal))).length).toBe(large.length);
  }
  expect(senders.slice(-2)).toEqual([nodes.source, nodes[sender]]);
});

test("waits for a recipient that is still verifying a large blob", async () => {
  const large = new Uint8Array(referralBytesMin);
  const wanted = { ...descriptor, digest: computeDigest(large), size: large.length };
  const [source, taker] = [await serve(config, large), await serve(large)];
  verifying.add(taker);
  let waits = 0;
  const clock: Clock = {
    ...systemClock,
    wakeAt(_, wake) {
      if (++waits === 12) verifying.clear();
      return systemClock.wakeAt(systemClock.now(), wake);
    },
  };
  for (const port of [taker.split(":")[1], ""]) {
    const found = await sourceOf({ ...asking([source], port), clock }, id);
    if (found === null) throw new Error("no node has it");
    await textOf(await found.source.blob(wanted, 0, signal));
  }
  expect(senders.slice(-2)).toEqual([source, taker]);
});

test("a name resolves to the newest image, or to null if no node has it", async () => {
  const nodeWith = (has: string, createdAt: number | null) => {
    const store: Pick<ImageStore, "get" | "find"> = {
      find: () => null,
      async get(name, platform) {
        if (name !== "app:1" || platform !== "linux/arm64") throw failure("not-found", name);
        return { id: has, createdAt, digests: [] as readonly string[] } as Awaited<
          ReturnType<ImageStore["get"]>
        >;
      },
    };
    return listen(store as PeerStore);
  };
  const nodes = [await nodeWith("old", 1), await nodeWith("new", 2), await nodeWith("?", null)];
  const options = asking([`127.0.0.1:${await findFreePort()}`, ...nodes]);
  expect(await findImageByName(options, "app:1", "linux/arm64", signal)).toEqual({
    id: "new",
    createdAt: 2,
    isOwn: true,
    pin: expect.objectContaining({ digest: "new" }),
  });
  expect(await findImageByName(options, "app:1", "linux/amd64", signal)).toBeNull();
  expect(await findImageByName(options, "app:2", "linux/arm64", signal)).toBeNull();
});

test("an image imported on one node is identical on another", async () => {
  const root = await mkdtemp("/tmp/shoal-peers-");
  try {
    const open = (name: string) =>
      openImageStore({
        dataRoot: join(root, name),
        unpack: async (archive, diffId, destination) => {
          await mkdir(destination, { recursive: true });
          execFileSync("tar", ["-xf", archive, "-C", destination]);
          const bytes = await readFile(archive);
          return { diffId: diffId ?? computeDigest(bytes), bytes: bytes.length };
        },
        pack: () => Promise.reject(failure("internal", "its layer is here as it came")),
        clock: { ...systemClock, wakeAt: () => () => {} },
        log: silentLog,
        machine: "x86_64",
      });
    const [first, second] = await Promise.all([open("first"), open("second")]);
    const body = bytesOf("hello");
    const archive = await packTar([{ header: { name: "f", size: body.length }, body }]);
    const options = { reference: "mine:1", changes: [], message: "", platform: null };
    const imported = await first.importRoot(Readable.from([archive]), options);
    const found = await sourceOf(asking([await listen(first)]), imported);
    if (found === null) throw new Error("no node has it");
    const pull = second.pull(`mine@${found.digest}`, found.source, { platform: null, signal });
    const lines: string[] = [];
    for await (const { status } of pull) lines.push(status);
    expect(lines.at(-1)).toContain("Downloaded newer image for mine@");
    expect(second.find(`mine:1@${imported}`)?.id).toBe(imported);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});

test("a node in the same zone sends an image that a manager has, and the manager if none can", async () => {
  const [holder, empty] = [await serve(config, layer), await serve()];
  identity = managerIdentity;
  const [manager, emptyManager] = [await serve(config, layer), await serve()];
  const listSenders = async (managerAddress: string, near: readonly string[]) => {
    nearSources = near;
    senders.length = 0;
    for await (const { source } of findNearPeers(asking([managerAddress]), "app", id, signal)) {
      await textOf(await source.blob(descriptor, 0, signal));
    }
    return [...senders];
  };
  expect(await listSenders(manager, [empty, holder])).toEqual([holder, manager]);
  expect(await listSenders(manager, [manager, holder])).toEqual([manager]);
  expect(await listSenders(manager, [empty])).toEqual([manager]);
  expect(await listSenders(emptyManager, [holder])).toEqual([]);
});
