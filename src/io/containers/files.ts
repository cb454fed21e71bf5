/** Files of containers from outside: copied out and in, exported whole, and compared with the image. */
import { stat } from "node:fs/promises";
import { join, posix, relative } from "node:path";
import type { ContainerFiles, CopiedFile } from "../../backend/containers.ts";
import type { ContainerRecords } from "../../engine/containers/records.ts";
import type { NativeCore } from "../../engine/native-core.ts";
import { findUser } from "../../engine/oci/user.ts";
import type { ImageStore } from "../../image/format/image-store.ts";
import { computeChanges, type LayerEntry } from "../../image/store/layers/layer-changes.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { bytesBelow } from "../files/bytes-below.ts";
import { followWithin, resolveWithin } from "../files/link-free-path.ts";
import { packed, unpackStream } from "../native/archives.ts";
import { rootedPath } from "../tar/tar-filter.ts";
import { firstEntry } from "../tar/tar-header.ts";
import { readTar } from "../tar/tar-reader.ts";
import { ContainerRoots, type ContainerRootsOptions } from "./container-root.ts";
import { readSmallFile } from "./small-file.ts";
import { writeRefusal } from "./write-refusal.ts";

/** The kernel fills these while a container runs. A copy of the root has them empty. */
const kernelDirectories = ["proc", "sys", "dev"];

export interface ContainerFilesOptions {
  readonly native: NativeCore;
  readonly images: Pick<ImageStore, "find" | "layerDirectories">;
  readonly get: (reference: string) => Promise<Container>;
  /** Where a container's own files lie, and the layer below every image's. */
  readonly records: Pick<ContainerRecords, "containerDirectory" | "baseLayer">;
  /** Where roots are mounted for as long as they are looked at; on no disk. */
  readonly mountDirectory: string;
  readonly holdVolumes: ContainerRootsOptions["holdVolumes"];
}

export function createContainerFiles(options: ContainerFilesOptions): ContainerFiles {
  const { native, get, records } = options;

  function placesOf(container: Container): {
    readonly layers: readonly string[];
    readonly root: string;
  } {
    const image = options.images.find(container.imageId);
    if (image === null) throw failure("not-found", `No such image: ${container.imageId}`);
    const root = `${records.containerDirectory(container.id)}/rootfs`;
    return { layers: [records.baseLayer, ...options.images.layerDirectories(image)], root };
  }

  const roots = new ContainerRoots({
    directory: options.mountDirectory,
    layersOf: (container) => placesOf(container).layers,
    rootfsOf: (container) => placesOf(container).root,
    holdVolumes: options.holdVolumes,
  });

  async function read(reference: string, path: string): Promise<CopiedFile> {
    const container = await get(reference);
    const absolute = absolutePath(path);
    const name = posix.basename(absolute) || "/";
    const root = await roots.open(container);
    try {
      const parent = await pathInRoot(root.path, absolute.slice(0, absolute.lastIndexOf("/") + 1));
      // The kernel reports no sizes in these file systems, so an archive would hold empty files.
      if (/^\/(?:proc|sys)(?:\/|$)/.test(parent)) throw notThere(path, reference);
      const target = await pathInRoot(root.path, absolute);
      const { archive } = await packed(native, "export", {
        layers: [root.path],
        upper: null,
        compression: "none",
        part: { path: absolute, name, unread: target === "/" ? kernelDirectories : [] },
      });
      const { status, whole } = await firstEntry(archive);
      return {
        status: { ...status, name, linkTarget: status.linkTarget === "" ? "" : target },
        archive: whole,
        async close() {
          await archive[Symbol.asyncIterator]().return?.(undefined);
          await root.close();
        },
      };
    } catch (error) {
      await root.close();
      throw translated(error, path, reference, `lstat ${path}: not a directory`);
    }
  }

  /** Returns the directory with the files that the container has written, or null if it has none. */
  async function upperOf(container: Container): Promise<string | null> {
    // Opening the root creates the working directory of a container that has never started.
    // Its mounts are left out, because their mount points do not exist before the first start.
    if (container.startedAt === null && !["", "/"].includes(container.workingDir)) {
      await (await roots.open({ ...container, mounts: [] })).close();
    }
    const upper = `${placesOf(container).root}/upper`;
    return (await stat(upper).catch(() => null)) === null ? null : upper;
  }

  return {
    read,
    async status(reference, path) {
      const copy = await read(reference, path);
      await copy.close();
      return copy.status;
    },
    async write(reference, path, archive, { ownedByUser, replacesOtherTypes }) {
      const container = await get(reference);
      const owner =
        ownedByUser && container.user !== "" ? await findOwner({ read }, container) : null;
      const root = await roots.open(container);
      try {
        if ((await resolveWithin(root.path, path)) === null) throw notThere(path, reference);
        const refusal = writeRefusal(container, await pathInRoot(root.path, path));
        if (refusal !== null) throw failure("forbidden", refusal);
        const merge = { owner, replacesOtherTypes };
        const place = { destination: root.path, into: absolutePath(path), merge };
        await unpackStream(
          native,
          { digest: null, diffId: null, devices: "make", ...place },
          archive,
        );
      } catch (error) {
        throw translated(error, path, reference, "extraction point is not a directory");
      } finally {
        await root.close();
      }
    },
    async export(reference) {
      const container = await get(reference);
      const { layers } = placesOf(container);
      const upper = await upperOf(container);
      const request = { layers, upper, compression: "none", omitsRoot: true } as const;
      return (await packed(native, "export", request)).archive;
    },
    async sizes(reference) {
      const container = await get(reference);
      const written = await bytesBelow(`${placesOf(container).root}/upper`);
      return { written, root: written + (options.images.find(container.imageId)?.sizeBytes ?? 0) };
    },
    async changes(reference) {
      const container = await get(reference);
      const { layers } = placesOf(container);
      const upper = await upperOf(container);
      if (upper === null) return [];
      const { archive } = await packed(native, "diff", { upper, compression: "none" });
      const names: LayerEntry[] = [];
      for await (const { path, kind, mode, uid, gid } of readTar(archive)) {
        names.push({ path: rootedPath(path), isDirectory: kind === "5", mode, uid, gid });
      }
      return await computeChanges(names, layers, engineMountPoints);
    },
  };
}

/** Looks the container's user up in the files that the container has now. */
async function findOwner(
  files: Pick<ContainerFiles, "read">,
  { id, user }: Container,
): Promise<{ uid: number; gid: number }> {
  const passwd = await readSmallFile(files, id, "/etc/passwd");
  const group = await readSmallFile(files, id, "/etc/group");
  const { uid, gid } = findUser(user, [], { passwd, group });
  return { uid, gid };
}

/** Mount points that every container has. As in Docker, `diff` and `commit` leave out these and keep all others. */
export const engineMountPoints: ReadonlySet<string> = new Set([
  ...["resolv.conf", "hostname", "hosts"].map((name) => `/etc/${name}`),
  ...kernelDirectories.map((name) => `/${name}`),
]);

/** Returns all mount points of a container. */
export function mountTargets({ mounts, spec }: Container): ReadonlySet<string> {
  return new Set([
    ...engineMountPoints,
    "/sbin/docker-init",
    "/run/secrets",
    ...spec.secrets.map(({ file }) => join("/run/secrets", file.name)),
    ...spec.configs.map(({ file }) => join("/", file.name)),
    ...mounts.map(({ target }) => target.replace(/\/$/, "")),
  ]);
}

/** Cleans a path but keeps a final `/` or `/.`, which select the contents of a directory. Clients rename entries by that last part. */
function absolutePath(path: string): string {
  const clean = posix.resolve("/", path);
  const suffix = `${/(?:^|\/)\.\/*$/.test(path) ? "/." : ""}${path.endsWith("/") ? "/" : ""}`;
  return `${clean}${suffix}`.replace("//", "/");
}

/** Returns where `path` leads, as the container sees it. */
async function pathInRoot(root: string, path: string): Promise<string> {
  return `/${relative(root, (await followWithin(root, path)).resolved)}`;
}

/** In docker's words where it has some. */
function translated(
  error: unknown,
  path: string,
  reference: string,
  notDirectory: string,
): unknown {
  if (!(error instanceof ShoalError)) return error;
  if (error.code === "not-found" || /No such file/.test(error.message)) {
    return notThere(path, reference);
  }
  if (/Not a directory/.test(error.message)) {
    return failure("invalid", notDirectory);
  }
  return error;
}

function notThere(path: string, reference: string): ShoalError {
  return failure("not-found", `Could not find the file ${path} in container ${reference}`);
}
