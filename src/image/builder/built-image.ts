/** Exposes the result of a build to the exporters that the client requested. */
import { createReadStream } from "node:fs";
import { lstat, readdir, readlink } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import type { BuildFile, BuiltImage } from "../../backend/builds.ts";
import { packArchive } from "../../io/native/archives.ts";
import type { StageState } from "../../specs/dockerfile/stage-state.ts";
import type { ImageContents, ImageStore, ImageWorkspace } from "../../specs/image/image-store.ts";
import {
  canonicalName,
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { mountLayers } from "./layered-root.ts";

export function createBuiltImage(
  { file, imageId, parentId, key }: StageState,
  id: string,
  dependencies: {
    readonly native: NativeCore;
    readonly images: ImageStore;
    readonly work: ImageWorkspace;
    readonly newDirectory: () => string;
  },
): BuiltImage {
  const { native, images, work, newDirectory } = dependencies;
  const layers = () => work.layerDirectories(file.diffIds);
  const keep = async () => {
    // Without a step, the result is the base image. Storing it again would replace its record, or
    // create a copy if another program wrote its configuration.
    if (imageId !== null) await work.keepImage(imageId);
    else await work.createImage(file, { parentId, isTemporary: false });
  };
  return {
    id,
    get contentKey() {
      // The state's key stands for the layers.
      const { config, os, architecture, variant, author } = file;
      const inputs = JSON.stringify([key, config, os, architecture, variant, author]);
      return computeDigest(Buffer.from(inputs));
    },
    keep,
    async name(tag) {
      const reference = withDefaultTag(parseReference(tag));
      await keep();
      await images.tag(id, familiarReference(reference));
      return `${canonicalName(reference)}:${reference.tag}`;
    },
    async withFiles(consume) {
      const root = await mountLayers(layers(), newDirectory());
      try {
        await consume(walkFiles(root.path, ""));
      } finally {
        await root.close();
      }
    },
    async *rootFilesystem() {
      const fields = { layers: layers(), upper: null, compression: "none" } as const;
      yield* (await packArchive(native, "export", fields)).archive;
    },
    async storeIn(directory) {
      const contents = await images.contents(id);
      try {
        const { config, layers } = contents;
        for (const blob of [config, ...layers.map((layer) => layer.blob)]) {
          await directory.write(blob, await images.openBlob(blob.digest, 0));
        }
        const { descriptor, bytes } = getOrCreateManifest(contents);
        await directory.write(descriptor, Readable.from([bytes]));
        return descriptor;
      } finally {
        contents.release();
      }
    },
    archive: (tags) =>
      images.save(
        [id],
        null,
        tags.map((tag) => familiarReference(withDefaultTag(parseReference(tag)))),
      ),
  };
}

/** Returns the image's original manifest, or generates an OCI manifest for its local blobs. */
function getOrCreateManifest({ manifest, config, layers }: ImageContents) {
  if (manifest !== null) return manifest;
  const mediaType = "application/vnd.oci.image.manifest.v1+json";
  const generated = {
    schemaVersion: 2,
    mediaType,
    config: { ...config, mediaType: "application/vnd.oci.image.config.v1+json" },
    layers: layers.map(({ blob }) => ({ ...blob, mediaType: ociLayerType(blob.mediaType) })),
  };
  const bytes = new TextEncoder().encode(JSON.stringify(generated));
  return { descriptor: { mediaType, digest: computeDigest(bytes), size: bytes.byteLength }, bytes };
}

function ociLayerType(mediaType: string): string {
  const docker = "application/vnd.docker.image.rootfs.diff.tar";
  const oci = "application/vnd.oci.image.layer.v1.tar";
  return mediaType.replace(`${docker}.gzip`, `${oci}+gzip`).replace(docker, oci);
}

/**
 * Walks a directory tree in byte order of the names, yielding each directory before its contents.
 */
async function* walkFiles(root: string, relativeDirectory: string): AsyncGenerator<BuildFile> {
  const names = (await readdir(join(root, relativeDirectory))).sort((a, b) =>
    Buffer.compare(Buffer.from(a), Buffer.from(b)),
  );
  for (const name of names) {
    const path = relativeDirectory === "" ? name : `${relativeDirectory}/${name}`;
    const absolutePath = join(root, path);
    const { mode, uid, gid, size, mtimeMs, rdev } = await lstat(absolutePath);
    const fileType = mode & 0o170000;
    yield {
      path,
      mode,
      uid,
      gid,
      sizeBytes: fileType === 0o100000 ? size : 0,
      modifiedMs: Math.floor(mtimeMs),
      link: fileType === 0o120000 ? await readlink(absolutePath) : "",
      device: [(rdev >> 8) & 0xfff, (rdev & 0xff) | ((rdev >> 12) & 0xfff00)],
      content: () => createReadStream(absolutePath),
    };
    if (fileType === 0o040000) yield* walkFiles(root, path);
  }
}
