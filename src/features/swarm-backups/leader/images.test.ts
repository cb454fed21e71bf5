/** Saves images from a real image store with the real restic, and loads them into an empty one. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { packTar } from "modern-tar";
import { describe, expect, test } from "vitest";
import { computeDigest } from "../../../image/store/content/content-store.ts";
import { PeerBlobs } from "../../../image/store/content/peer-blobs.ts";
import { openImageStore } from "../../../image/store/store.ts";
import { systemClock } from "../../../io/host/system-clock.ts";
import { hasRootAndCore } from "../../../io/testing/host.ts";
import { present } from "../../../lib/assert.ts";
import { silentLog } from "../../../lib/log.ts";
import { noProxies } from "../../../model/proxies.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { setUpStore, signal } from "../../volumes/backup/adapters/testing/store-fixture.ts";
import { createRepositoryOpener } from "../repository/swarm-repository.ts";
import { prepareArchive } from "./image-archive.ts";
import { type ImageBackup, saveImages } from "./images.ts";

const hasRestic = existsSync("/usr/bin/restic");

async function setUp() {
  const { root, request } = setUpStore();
  const layers = new Map<string, Uint8Array>();
  const openStore = (name: string) =>
    openImageStore({
      dataRoot: join(root, name),
      async unpack(archive, _diffId, destination) {
        const bytes = await readFile(archive);
        await mkdir(destination, { recursive: true });
        layers.set(computeDigest(bytes).slice(-64), bytes);
        return { diffId: computeDigest(bytes), bytes: bytes.length };
      },
      pack: async (layer) => Readable.from([layers.get(layer.slice(-64))]),
      clock: systemClock,
      log: silentLog,
      machine: "x86_64",
    });
  const [source, target] = await Promise.all([openStore("source"), openStore("target")]);
  const blobs = new PeerBlobs(source, systemClock);
  const environment = { workDirectory: join(root, "work"), proxies: noProxies };
  const repository = createRepositoryOpener(environment)(request.repository, signal);
  const load = async (store: ImageStore, archive: AsyncIterable<Uint8Array>) => {
    for await (const _line of store.load(archive));
  };
  const backup: ImageBackup = {
    images: {
      find: (reference) => blobs.findByName(reference, null).catch(() => null),
      async *open(_reference, digest) {
        const local = await blobs.openLocally(digest);
        if (local !== null) yield local;
      },
    },
    repository,
    swarm: { clusterId: "c", recoveryId: null },
    saved: [],
    findHosted: () => null,
    signal,
  };
  const importImage = async (reference: string) => {
    const body = randomBytes(300_000);
    const layer = await packTar([
      { header: { name: "file", size: body.length, type: "file" }, body },
    ]);
    return await source.importRoot(Readable.from([layer]), {
      reference,
      changes: [],
      message: "",
      platform: null,
    });
  };
  return {
    source,
    target,
    backup,
    importImage,
    /** Returns the ID and the manifest's digest of an image that was pulled from a registry. */
    async pullImage(reference: string) {
      const id = await importImage("scratch-name:1");
      const found = present(await blobs.openLocally(id), "the image");
      const registry = {
        ...found.source,
        manifest: () => found.source.manifest(found.digest, signal),
      };
      for await (const _line of source.pull(reference, registry, { platform: null, signal }));
      return [id, found.digest];
    },
    /** Returns the same for an image that was loaded from an OCI layout. */
    async loadImage(reference: string) {
      const id = await importImage("scratch-name:1");
      const { source: from, digest } = present(await blobs.openLocally(id), "the image");
      await load(source, (await prepareArchive(from, digest, signal)).open(reference));
      return [id, digest];
    },
    async restore(ids: readonly string[]) {
      for (const id of ids) await repository.readImage(id, (archive) => load(target, archive));
    },
  };
}

describe.runIf(hasRootAndCore && hasRestic)(
  "the images of a swarm's backup",
  { timeout: 60_000 },
  () => {
    test("resolve after a restore as the specs name them, and each tag is on its current image", async () => {
      const { backup, importImage, loadImage, pullImage, restore, target } = await setUp();
      const [previous, current] = [await importImage("app:1"), await importImage("app:1")];
      const unpinned = await importImage("tool:1");
      const [loaded, loadedDigest] = await loadImage("oci:1");
      const [hosted, hostedDigest = ""] = await pullImage("registry.test/team/api:1");
      const [, publicDigest] = await pullImage("nginx:1");
      const expected = {
        [`app:1@${current}`]: current,
        [`app:1@${previous}`]: previous,
        "tool:1": unpinned,
        [`oci@${loadedDigest}`]: loaded,
        [`registry.test/team/api:1@${hostedDigest}`]: hosted,
        [`nginx:1@${publicDigest}`]: undefined,
        "elsewhere:1": undefined,
      };
      const findHosted = (reference: string) =>
        reference.startsWith("registry.") ? hostedDigest : null;
      const saved = await saveImages(Object.keys(expected), { ...backup, findHosted });
      expect(saved).toMatchObject({ problems: [], unknown: ["elsewhere:1"] });
      await restore(saved.ids);
      const found = Object.keys(expected).map((reference) => [
        reference,
        target.find(reference)?.id,
      ]);
      expect(Object.fromEntries(found)).toEqual(expected);
      expect(target.find("app:1")).toMatchObject({ id: current, digests: [] });
    });

    test("are uploaded again only if a tag has moved, and outlast the loss of their node", async () => {
      const { backup, importImage, source } = await setUp();
      const references = [`app:1@${await importImage("app:1")}`, "moves:1", "lost:1"];
      for (const name of references.slice(1)) await importImage(name);
      const first = await saveImages(references, backup);
      await importImage("moves:1");
      await source.remove("lost:1", { force: true, prune: true });
      const { images: saved } = await backup.repository.list();
      const second = await saveImages(references, { ...backup, saved });
      const isReused = (id: string, index: number) => id.startsWith(first.ids[index] ?? "");
      expect(second.ids.map(isReused)).toEqual([true, false, true]);
    });

    test("leave no snapshot if a layer is damaged, and the backup says so", async () => {
      const { backup, importImage, source } = await setUp();
      await importImage("app:1");
      const { layers, release } = await source.contents("app:1");
      const path = source.blobs.path(layers[0]?.blob.digest ?? "");
      await writeFile(path, (await readFile(path)).fill(0, 1_000, 1_100));
      const saved = await saveImages(["app:1"], backup);
      release();
      expect(saved).toMatchObject({
        ids: [],
        problems: [expect.stringMatching(/app:1: blob .* is damaged/)],
      });
      expect((await backup.repository.list()).images).toEqual([]);
    });
  },
);
