/** Creates the content of a managed plugin from an archive, and transfers it to and from registries. */
import { createReadStream } from "node:fs";
import { lstat, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { layerDirectory } from "../../engine/adapters/plugins/plugin-store.ts";
import { removeTree } from "../../io/files/remove-tree.ts";
import { readBytes } from "../../io/http-client/read.ts";
import { packArchive, unpackStream } from "../../io/native/archives.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { PluginConfig, PluginContent } from "../../model/plugin.ts";
import { parsePluginConfig, pluginConfigBytesMax } from "../../model/plugin-config.ts";
import { digestHex } from "../../specs/image/content-store.ts";
import { manifestKind, parseIndex, parseOciManifest } from "../../specs/image/manifest.ts";
import { bestPlatformMatch, type Platform, platformName } from "../../specs/image/platform.ts";
import type {
  BlobSource,
  Descriptor,
  ImageTarget,
  PullProgress,
} from "../../specs/image/registry.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import { spoolFile } from "../store/content/archive-spool.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { retryTransfer } from "../store/content/retry-transfer.ts";

const configType = "application/vnd.docker.plugin.v1+json";
const manifestType = "application/vnd.docker.distribution.manifest.v2+json";
const layerType = "application/vnd.docker.image.rootfs.diff.tar.gzip";
const pluginLayersMax = 64;

type StagedContent = Omit<PluginContent, "directoryName">;

export interface TransferContext {
  readonly native: NativeCore;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  readonly report: (line: PullProgress) => void;
}
/** A plugin in a registry, before its layers are downloaded. */
export interface RemotePlugin extends StagedContent {
  readonly digest: string;
  readonly configBytes: Uint8Array;
}

/** Fills `directory` from the archive of `docker plugin create`, which holds `config.json` and `rootfs`. */
export async function createContent(
  native: NativeCore,
  archive: AsyncIterable<Uint8Array>,
  directory: string,
): Promise<StagedContent> {
  const context = join(directory, "context");
  const fields = { digest: null, diffId: null, destination: context, devices: "make" } as const;
  await unpackStream(native, fields, archive);
  const configStats = await lstat(join(context, "config.json")).catch(() => null);
  if (!configStats?.isFile()) throw failure("invalid", "config not found");
  requireConfigSize(configStats.size);
  const parsed = parsePluginConfig(await readFile(join(context, "config.json"), "utf8"));
  const rootStats = await lstat(join(context, "rootfs")).catch(() => null);
  if (!rootStats?.isDirectory()) throw failure("invalid", "no rootfs found");
  const upper = layerDirectory(directory, 0);
  await rename(join(context, "rootfs"), upper);
  await removeTree(context);

  const packed = await packArchive(native, "diff", { upper, compression: "gzip" });
  const { path, digest, size } = await spoolFile(join(directory, "layer"), packed.archive);
  await rename(path, blobPath(directory, digest));
  const rootfs = { type: "layers", diff_ids: [packed.result()?.diffId ?? ""] };
  const config: PluginConfig = { ...parsed, rootfs };
  const bytes = Buffer.from(JSON.stringify(config));
  const configBlob = { mediaType: configType, digest: computeDigest(bytes), size: bytes.length };
  await writeFile(blobPath(directory, configBlob.digest), bytes);
  return { config, configBlob, layers: [{ mediaType: layerType, digest, size }] };
}

/** Fetches the manifest and the configuration of a plugin. Throws "invalid" if it is an image. */
export async function fetchRemotePlugin(
  source: BlobSource,
  tagOrDigest: string,
  platform: Platform,
  signal: AbortSignal,
): Promise<RemotePlugin> {
  let { descriptor, bytes } = await source.manifest(tagOrDigest, signal);
  const { digest } = descriptor;
  if (manifestKind(bytes, descriptor.mediaType, `manifest ${digest}`) === "index") {
    const match = bestPlatformMatch(platform, parseIndex(bytes, `index ${digest}`));
    if (match === null) {
      throw failure(
        "not-found",
        `no matching manifest for ${platformName(platform)} in the manifest list entries`,
      );
    }
    ({ descriptor, bytes } = await source.manifest(match.digest, signal));
  }
  const manifest = parseOciManifest(bytes, `manifest ${descriptor.digest}`);
  if (manifest.config.mediaType !== configType) {
    throw failure(
      "invalid",
      `did not find plugin config for specified reference: ${digest} is not a plugin`,
    );
  }
  if (manifest.layers.length === 0 || manifest.layers.length > pluginLayersMax) {
    throw failure(
      "invalid",
      `a plugin must have 1 to ${pluginLayersMax} layers, but ${digest} has ${manifest.layers.length}`,
    );
  }
  const configBlob = toDescriptor(manifest.config);
  requireConfigSize(configBlob.size);
  const body = await source.blob(configBlob, 0, signal);
  const configBytes = await readBytes(body, pluginConfigBytesMax, configBlob.digest);
  requireDigest(configBlob, computeDigest(configBytes));
  const config = parsePluginConfig(new TextDecoder().decode(configBytes));
  return { digest, config, configBytes, configBlob, layers: manifest.layers.map(toDescriptor) };
}

/** Downloads, verifies and unpacks the layers of a plugin into `directory`. */
export async function pullContent(
  context: TransferContext,
  source: BlobSource,
  { config, configBlob, configBytes, layers }: RemotePlugin,
  directory: string,
): Promise<StagedContent> {
  await writeFile(blobPath(directory, configBlob.digest), configBytes);
  for (const [index, blob] of layers.entries()) {
    const archive = blobPath(directory, blob.digest);
    await transferBlob(context, blob, "Downloading", async () => {
      await rm(archive, { force: true });
      const body = limitSize(await source.blob(blob, 0, context.signal), blob);
      requireDigest(blob, (await spoolFile(archive, body)).digest);
      return "Download complete";
    });
    await context.native.call("unpack", {
      archive,
      digest: blob.digest,
      diffId: null,
      destination: layerDirectory(directory, index),
      devices: "make",
    });
  }
  return { config, configBlob, layers };
}

/** Uploads the content in `directory` under `tag`, and returns the descriptor of its manifest. */
export async function pushContent(
  context: TransferContext,
  target: ImageTarget,
  tag: string,
  { configBlob, layers }: PluginContent,
  directory: string,
): Promise<Descriptor> {
  const { signal } = context;
  for (const blob of [...layers, configBlob]) {
    const open = async (start: number) =>
      createReadStream(blobPath(directory, blob.digest), { start });
    await transferBlob(context, blob, "Pushing", async () => {
      if (await target.has(blob.digest, signal)) return "Layer already exists";
      const upload = await target.begin(blob.digest, null, signal);
      await upload?.send(blob, open, () => {}, signal);
      return "Pushed";
    });
  }
  const manifest = { schemaVersion: 2, mediaType: manifestType, config: configBlob, layers };
  const bytes = Buffer.from(JSON.stringify(manifest));
  const descriptor = { mediaType: manifestType, digest: computeDigest(bytes), size: bytes.length };
  await target.putManifest(tag, { descriptor, bytes }, signal);
  return descriptor;
}

/** Runs a transfer with retries. `attempt` returns the final status to report. */
async function transferBlob(
  context: TransferContext,
  { digest }: Descriptor,
  initialStatus: string,
  attempt: () => Promise<string>,
): Promise<void> {
  const report = (status: string) =>
    context.report({ id: digestHex(digest).slice(0, 12), status, current: null, total: null });
  await retryTransfer(
    context,
    (seconds) => report(`Retrying in ${seconds} s`),
    () => 0,
    async () => {
      report(initialStatus);
      report(await attempt());
    },
  );
}

async function* limitSize(body: AsyncIterable<Uint8Array>, { digest, size }: Descriptor) {
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.byteLength;
    if (bytes > size)
      throw failure("invalid", `blob ${digest} is larger than its declared ${size} bytes`);
    yield chunk;
  }
}

function requireDigest({ digest }: Descriptor, actual: string): void {
  if (actual !== digest)
    throw failure("invalid", `verification failed for blob ${digest}: got ${actual}`);
}

function requireConfigSize(bytes: number): void {
  if (bytes <= pluginConfigBytesMax) return;
  throw failure(
    "invalid",
    `the plugin's configuration has more than ${pluginConfigBytesMax} bytes`,
  );
}

function toDescriptor({ mediaType, digest, size }: Descriptor): Descriptor {
  return { mediaType, digest, size };
}

function blobPath(directory: string, digest: string): string {
  return join(directory, `blob-${digestHex(digest)}`);
}
