import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { gunzipSync, gzipSync } from "node:zlib";
import { packTar } from "modern-tar";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import type { BlobSource, Descriptor, PullProgress } from "../../../specs/image/registry.ts";
import { openImageStore } from "../store.ts";

let root: string;
let store: ImageStore;
let unpacked: string[];

beforeEach(async () => {
  root = await mkdtemp("/tmp/shoal-pull-");
  unpacked = [];
  store = await openStore();
});
afterEach(async () => {
  await rm(root, { recursive: true, force: true });
});

function openStore(clock = systemClock): Promise<ImageStore> {
  return openImageStore({
    dataRoot: root,
    unpack: async (archive, diffId, destination, digest) => {
      const packed = await readFile(archive);
      if (digest !== null && digest !== digestOf(packed)) {
        throw failure("invalid", `the archive has another digest than ${digest}`);
      }
      const plain = gunzipSync(packed);
      expect(digestOf(plain)).toBe(diffId);
      unpacked.push(diffId ?? "");
      await mkdir(destination);
      execFileSync("tar", ["-x", "-C", destination], { input: plain });
      return { diffId: digestOf(plain), bytes: plain.byteLength };
    },
    pack: async (layer) => Readable.from([execFileSync("tar", ["-c", "-C", layer, "."])]),
    clock,
    log: silentLog,
    machine: "x86_64",
  });
}

function digestOf(bytes: Uint8Array | string): string {
  return `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
}
const short = (digest: string) => digest.slice(7, 19);

const oci = "application/vnd.oci.image";

/** An in-memory registry that counts requests and can inject failures. */
class TestSource implements BlobSource {
  readonly blobs = new Map<string, Buffer>();
  readonly tags = new Map<string, { readonly digest: string; readonly mediaType: string }>();
  readonly asked: { readonly digest: string; readonly offset: number }[] = [];
  /** For each upcoming response, the number of bytes sent before the connection drops. */
  cuts: number[] = [];
  /** Called before the first byte of a blob is sent. */
  onBlob: (digest: string) => Promise<void> | void = () => {};

  put(mediaType: string, body: Uint8Array | string): Descriptor {
    const bytes = Buffer.from(body);
    this.blobs.set(digestOf(bytes), bytes);
    return { mediaType, digest: digestOf(bytes), size: bytes.byteLength };
  }

  async image(
    layers: readonly Uint8Array[],
    architecture = "amd64",
    level = 6,
  ): Promise<Descriptor> {
    const config = JSON.stringify({
      os: "linux",
      architecture,
      rootfs: { type: "layers", diff_ids: layers.map(digestOf) },
    });
    const manifest = {
      schemaVersion: 2,
      config: this.put(`${oci}.config.v1+json`, config),
      layers: layers.map((layer) =>
        this.put(`${oci}.layer.v1.tar+gzip`, gzipSync(layer, { level })),
      ),
    };
    return this.put(`${oci}.manifest.v1+json`, JSON.stringify(manifest));
  }

  async manifest(reference: string, _signal: AbortSignal) {
    const digest = this.tags.get(reference)?.digest ?? reference;
    const bytes = this.blobs.get(digest);
    if (bytes === undefined) throw failure("not-found", `manifest for ${reference} not found`);
    const mediaType = this.tags.get(reference)?.mediaType ?? "";
    return { descriptor: { mediaType, digest, size: bytes.byteLength }, bytes };
  }

  async blob({ digest }: Descriptor, offset: number, signal: AbortSignal) {
    this.asked.push({ digest, offset });
    await this.onBlob(digest);
    const bytes = this.blobs.get(digest);
    if (bytes === undefined) throw failure("not-found", `blob ${digest} unknown`);
    const cut = this.cuts.shift() ?? Number.POSITIVE_INFINITY;
    async function* chunks(all: Uint8Array): AsyncGenerator<Uint8Array> {
      for (let at = offset; at < all.byteLength; at += 1_000) {
        if (at - offset >= cut) throw new Error("socket hang up");
        signal.throwIfAborted();
        yield all.subarray(at, at + 1_000);
      }
    }
    return chunks(bytes);
  }
}

async function layerOf(name: string, body: Uint8Array): Promise<Uint8Array> {
  return await packTar([{ header: { name, size: body.byteLength, type: "file" }, body }]);
}
async function pull(source: BlobSource, name = "a:1", signal = new AbortController().signal) {
  const lines: PullProgress[] = [];
  for await (const line of store.pull(name, source, { platform: null, signal })) lines.push(line);
  return lines;
}
const statusesOf = (lines: readonly PullProgress[], id: string) => [
  ...new Set(lines.filter((line) => line.id === id).map((line) => line.status)),
];

describe("pull", () => {
  test("asks the source about an image ID whose configuration another pull has stored", async () => {
    const source = new TestSource();
    const layer = await layerOf("a", randomBytes(9));
    source.tags.set("1", await source.image([layer]));
    const [id = ""] = source.blobs.keys();
    const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    source.onBlob = async (digest) => {
      if (digest === id) return;
      reached.resolve();
      await released.promise;
    };
    const first = pull(source);
    await reached.promise;
    await expect(pull(new TestSource(), `a@${id}`)).rejects.toMatchObject({ code: "not-found" });
    released.resolve();
    await first;
  });

  test("selects the platform from an index, prints Docker's progress, records both names and keeps the original blobs", async () => {
    const source = new TestSource();
    const [below, above] = [
      await layerOf("a", randomBytes(5_000)),
      await layerOf("b", randomBytes(9)),
    ];
    const own = await source.image([below, above]);
    const other = await source.image([above], "arm64");
    const manifests = [
      { ...other, platform: { os: "windows", architecture: "amd64" } },
      { ...other, platform: { os: "linux", architecture: "arm64" } },
      { ...own, platform: { os: "linux", architecture: "amd64" } },
    ];
    const index = source.put(`${oci}.index.v1+json`, JSON.stringify({ manifests }));
    source.tags.set("1", index);

    const lines = await pull(source);
    expect(lines[0]).toEqual({
      id: "1",
      status: "Pulling from library/a",
      current: null,
      total: null,
    });
    const first = digestOf(gzipSync(below));
    expect(statusesOf(lines, short(first))).toEqual([
      "Pulling fs layer",
      "Downloading",
      "Verifying Checksum",
      "Download complete",
      "Extracting",
      "Pull complete",
    ]);
    expect(lines.slice(-2).map((line) => line.status)).toEqual([
      `Digest: ${index.digest}`,
      "Status: Downloaded newer image for a:1",
    ]);
    const image = await store.get("a:1");
    expect(image).toMatchObject({ digests: [`a@${index.digest}`], architecture: "amd64" });
    expect(unpacked.toSorted()).toEqual([digestOf(below), digestOf(above)].toSorted());
    for (const digest of [index.digest, own.digest, image.id, first]) {
      expect(store.holds(digest)).toBe(true);
      const parts: Uint8Array[] = [];
      for await (const part of await store.openBlob(digest, 3)) parts.push(part);
      expect(Buffer.concat(parts)).toEqual(source.blobs.get(digest)?.subarray(3));
    }

    const contents = await store.contents("a:1");
    expect(contents.manifest?.descriptor).toEqual(own);
    expect(contents.layers.map(({ blob }) => blob.digest)).toContain(first);
    contents.release();

    const asked = source.asked.length;
    expect((await pull(source)).at(-1)?.status).toBe("Status: Image is up to date for a:1");
    expect((await pull(source, `a@${index.digest}`)).at(-1)?.status).toContain("up to date");
    expect((await pull(source, `a@${image.id}`)).at(-1)?.status).toContain("up to date");
    expect(source.asked).toHaveLength(asked);
    const options = { force: false, prune: true };
    expect(await store.remove(`a:9@${index.digest}`, options)).toEqual([
      { untagged: `a@${index.digest}` },
    ]);
  });

  test("resumes after dropped connections and a cancelled pull without downloading any byte twice", async () => {
    const source = new TestSource();
    source.tags.set("1", await source.image([await layerOf("a", randomBytes(20_000))]));
    const [layer = ""] = [...source.blobs.keys()].filter(
      (digest) => (source.blobs.get(digest)?.byteLength ?? 0) > 20_000,
    );
    const cancel = new AbortController();
    source.onBlob = (digest) => {
      // The configuration downloads normally. The layer is interrupted once, and then its pull is
      // cancelled.
      if (digest !== layer) return;
      const times = source.asked.filter((each) => each.digest === layer).length;
      if (times === 1) source.cuts = [5_000];
      if (times === 2) cancel.abort(new Error("cancelled"));
    };
    await expect(pull(source, "a:1", cancel.signal)).rejects.toThrow("cancelled");
    await expect(store.get("a:1")).rejects.toThrow("No such image");
    expect(await readdir(join(root, "layers", "sha256"))).toEqual([]);
    store = await openStore();
    source.onBlob = () => {};
    await pull(source);
    const offsets = source.asked.flatMap((each) => (each.digest === layer ? [each.offset] : []));
    expect(offsets).toEqual([0, 5_000, 5_000]);
    expect(await readdir(join(root, "images", "incoming"))).toEqual([]);
  });

  test("keeps an image's ID and digest when one of its layers already exists from a different archive", async () => {
    const source = new TestSource();
    const [base, top] = [await layerOf("a", randomBytes(500)), await layerOf("b", randomBytes(9))];
    const second = await source.image([base, top], "amd64", 0);
    source.tags.set("1", await source.image([base])).set("2", second);
    await pull(source);
    await pull(source, "a:2");
    const { id } = await store.get("a:2", null);
    const contents = await store.contents(id);
    contents.release();
    expect([contents.id, contents.manifest?.descriptor.digest]).toEqual([id, second.digest]);
    expect(unpacked.filter((one) => one === digestOf(base))).toHaveLength(2);
  });

  test("removes the leftovers of a killed daemon a day after the next start", async () => {
    const part = `${root}/images/incoming/${"a".repeat(64)}.part`;
    const layer = `${root}/layers/sha256/${"b".repeat(64)}`;
    await writeFile(part, "half");
    const timers: (() => void)[] = [];
    let now = systemClock.now();
    await openStore({
      now: () => now,
      wakeAt(at, wake) {
        timers.push(() => {
          now = at;
          wake();
        });
        return () => {};
      },
    });
    await mkdir(layer);
    expect(existsSync(part)).toBe(true);
    for (const timer of timers) timer();
    await expect
      .poll(() => [part, layer].filter((path) => existsSync(path)), { timeout: 30_000 })
      .toEqual([]);
  });

  test("rejects a locally stored digest if the repository does not have it", async () => {
    const source = new TestSource();
    const image = await source.image([await layerOf("a", randomBytes(9))]);
    source.tags.set("1", image);
    await pull(source);
    const options = { platform: null, signal: new AbortController().signal, verifiesDigest: true };
    const lines = store.pull(`never@${image.digest}`, new TestSource(), options);
    await expect(lines[Symbol.asyncIterator]().next()).rejects.toThrow("not found");
    expect((await store.get("a:1")).digests).toEqual([`a@${image.digest}`]);
  });

  test("an untagged pull does not move the existing tag", async () => {
    const source = new TestSource();
    const layers = [await layerOf("a", randomBytes(9))];
    source.tags.set("1", await source.image(layers));
    await pull(source);
    source.tags.set("1", await source.image(layers, "arm64"));
    const ids: string[] = [];
    const { signal } = new AbortController();
    const options = { platform: "arm64", signal, withoutName: (id: string) => ids.push(id) };
    for await (const _line of store.pull("a:1", source, options));
    expect(await store.get(ids[0] ?? "")).toMatchObject({ architecture: "arm64", tags: [] });
    expect((await store.get("a:1")).architecture).toBe("amd64");
  });

  test("concurrent pulls download a shared blob once", async () => {
    const source = new TestSource();
    source.tags.set("1", await source.image([await layerOf("a", randomBytes(3_000))]));
    await Promise.all([pull(source, "a:1"), pull(source, "b:1")]);
    expect(new Set(source.asked.map((each) => each.digest)).size).toBe(source.asked.length);
    expect((await store.get("b:1")).tags).toEqual(["a:1", "b:1"]);
  });

  test("retries after a digest mismatch only if the download was resumed", async () => {
    const source = new TestSource();
    source.tags.set("1", await source.image([await layerOf("a", randomBytes(3_000))]));
    const [layer = ""] = [...source.blobs.keys()].filter(
      (digest) => (source.blobs.get(digest)?.byteLength ?? 0) > 3_000,
    );
    const right = source.blobs.get(layer) ?? Buffer.alloc(0);
    source.blobs.set(layer, Buffer.alloc(right.byteLength));
    await expect(pull(source)).rejects.toThrow(`another digest than ${layer}`);
    expect(source.asked.filter((each) => each.digest === layer)).toHaveLength(1);
    await expect(store.get("a:1")).rejects.toThrow("No such image");
    source.blobs.set(layer, right);
    await pull(source);
    expect((await store.get("a:1")).tags).toEqual(["a:1"]);
  });

  test.each<readonly [string, (source: TestSource) => Promise<Descriptor>, string]>([
    [
      "no platform that fits",
      async (source) => {
        const platform = { os: "linux", architecture: "s390x" };
        const manifests = [{ ...(await source.image([])), platform }];
        return source.put("", JSON.stringify({ manifests }));
      },
      "no matching manifest for linux/amd64 in the manifest list entries",
    ],
    [
      "a chart",
      async (source) => {
        const config = source.put("application/vnd.cncf.helm.config.v1+json", "{}");
        return source.put("", JSON.stringify({ config, layers: [] }));
      },
      "unsupported media type application/vnd.cncf.helm.config.v1+json",
    ],
    [
      "the first schema",
      async (source) => source.put("", JSON.stringify({ schemaVersion: 1, fsLayers: [] })),
      "schema 1 is not supported",
    ],
  ])("rejects %s", async (_name, make, message) => {
    const source = new TestSource();
    source.tags.set("1", await make(source));
    await expect(pull(source)).rejects.toThrow(message);
    expect(await store.list()).toEqual([]);
  });
});
