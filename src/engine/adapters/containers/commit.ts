/**
 * Implements `docker commit`, which turns a container's changed files into a new layer on top of
 * its image.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { ContainerBackend, ContainerFiles } from "../../../backend/containers.ts";
import { packArchive } from "../../../io/native/archives.ts";
import { filterTar } from "../../../io/tar/tar-filter.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Container } from "../../../model/container.ts";
import { computeCommitConfig, containerToImageConfig } from "../../../specs/image/committed.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import {
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import type { Engine } from "../../engine.ts";
import { containerEvent } from "../../event-log.ts";
import { engineMountPoints } from "./files.ts";

export interface CommitContext {
  readonly native: NativeCore;
  readonly images: Pick<ImageStore, "find" | "commit">;
  readonly files: Pick<ContainerFiles, "changes">;
  readonly engine: Pick<Engine, "get" | "control" | "events">;
  /** Returns the directory that holds a container's files. */
  readonly containerDirectory: (containerId: string) => string;
}

export function createCommit(context: CommitContext): ContainerBackend["commit"] {
  const { images, engine } = context;
  return async (reference, request) => {
    const container = await engine.get(reference);
    const image = images.find(container.imageId);
    if (image === null) throw failure("not-found", `No such image: ${container.imageId}`);
    const { comment, author } = request;
    const options = {
      parentId: image.id,
      container: { id: container.id, image: container.imageRef },
      run: computeCommitConfig(
        containerToImageConfig(container, image.config),
        request.config,
        request.changes,
      ),
      author,
      comment,
      createdBy: container.args.join(" "),
      reference: request.reference,
    };
    const id = await whilePaused(context, container, request.pause, async () =>
      images.commit(await changedFiles(context, container), options),
    );
    const imageRef =
      request.reference === null
        ? ""
        : familiarReference(withDefaultTag(parseReference(request.reference)));
    engine.events.publish(containerEvent(container, "commit", { comment, imageID: id, imageRef }));
    return id;
  };
}

/** Runs `work`, and pauses a running container for the duration if `shouldPause` is set. */
async function whilePaused<T>(
  { engine }: CommitContext,
  { id, state, paused }: Container,
  shouldPause: boolean,
  work: () => Promise<T>,
): Promise<T> {
  if (!shouldPause || state !== "running" || paused) return await work();
  const { control } = engine;
  // A container that has exited in the meantime does not need pausing, because its files no longer
  // change.
  const didPause = await control.pause(id).then(
    () => true,
    (error: unknown) => ignoreConflict(error),
  );
  try {
    return await work();
  } finally {
    if (didPause && (await engine.get(id)).paused) await control.unpause(id);
  }
}

function ignoreConflict(error: unknown): false {
  if (error instanceof ShoalError && error.code === "conflict") return false;
  throw error;
}

/**
 * Returns the container's layer as a tar stream without the engine's mount points, or null if
 * nothing has changed.
 */
async function changedFiles(
  { native, files, containerDirectory }: CommitContext,
  container: Container,
): Promise<AsyncIterable<Uint8Array> | null> {
  const upper = `${containerDirectory(container.id)}/rootfs/upper`;

  // Listing the changes reads every file, so do it only if the layer is small enough to consist
  // solely of mount points.
  const mountEntries = [...engineMountPoints].reduce(
    (sum, path) => sum + path.split("/").length,
    0,
  );
  const isChanged =
    (await hasMoreEntries(upper, mountEntries)) || (await files.changes(container.id)).length > 0;
  if (!isChanged) return null;
  const { archive } = await packArchive(native, "diff", {
    upper,
    compression: "none",
    omitsRoot: true,
  });
  return filterTar(archive, (path) => !engineMountPoints.has(path));
}

/**
 * Returns true if there are more than `count` entries below `root`. Stops reading as soon as that
 * is known.
 */
async function hasMoreEntries(root: string, count: number): Promise<boolean> {
  const directories = [root];
  let found = 0;
  for (const directory of directories) {
    const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
    found += entries.length;
    if (found > count) return true;
    for (const entry of entries)
      if (entry.isDirectory()) directories.push(join(directory, entry.name));
  }
  return false;
}
