/**
 * Stores each managed plugin in DATA_ROOT/plugins/ID: its record, its log, its propagated mount,
 * and a content directory with the blobs and layers of the installed version.
 */
import { randomBytes } from "node:crypto";
import { open, realpath, rename, rm } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { readChecked, writeChecked } from "../../../io/files/checked-json.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { mountsBelow, runProgram, syncFileSystem } from "../../../io/files/mount.ts";
import { listDirectory, pathExists } from "../../../io/files/own-files.ts";
import { refuseIfMounted, removeIfEmpty, removeTree } from "../../../io/files/remove-tree.ts";
import type { Plugin } from "../../../model/plugin.ts";
import type { PluginPaths, PluginStore } from "../../plugins/plugin-host.ts";
import { findDisconnected } from "./mount-probes.ts";

/** Many plugins keep their state in this directory, because every Docker host has it. */
const dockerPluginRoot = "/var/lib/docker/plugins";
const recordName = "plugin.json";
const contentName = /^content-[0-9a-f]{16}$/;
const mountTimeoutMs = 30_000;
const logTailBytes = 4096;
const logTailLines = 3;

/** Returns the directory of an unpacked layer in a content directory. */
export function layerDirectory(content: string, index: number): string {
  return join(content, `layer-${index}`);
}

export function createPluginStore(
  dataRoot: string,
  execRoot: string,
  corePath: string,
): PluginStore {
  const root = join(dataRoot, "plugins");
  const paths = ({ id, content: { directoryName, layers } }: Plugin): PluginPaths => {
    const content = join(root, id, directoryName);
    return {
      // The short ID keeps the socket's path within the limit of 107 bytes.
      socketDirectory: join(execRoot, "plugins", id.slice(0, 12)),
      propagatedMount: join(root, id, "propagated-mount"),
      content,
      layers: layers.map((_, index) => layerDirectory(content, index)),
      rootfs: join(content, "rootfs"),
      log: join(root, id, "plugin-json.log"),
    };
  };
  const save = (plugin: Plugin) => writeChecked(join(root, plugin.id, recordName), plugin);
  return {
    paths,
    save,
    async load() {
      const plugins: Plugin[] = [];
      await removeUnusedContent(root, null);
      for (const id of await listDirectory(root)) {
        if (!/^[0-9a-f]{64}$/.test(id)) continue;
        const plugin = (await readChecked(join(root, id, recordName))) as Plugin | null;
        await removeUnusedContent(join(root, id), plugin);
        if (plugin === null) await removeIfEmpty(join(root, id));
        else plugins.push(plugin);
      }
      return plugins;
    },
    async stage(fill, commit) {
      const directoryName = `content-${randomBytes(8).toString("hex")}`;
      const directory = join(root, directoryName);
      await makeDirectories(directory, 0o700);
      try {
        await commit({ ...(await fill(directory)), directoryName });
      } finally {
        await removeTree(directory);
      }
    },
    async install(plugin) {
      const directory = join(root, plugin.id);
      await makeDirectories(directory, 0o700);
      await rename(join(root, plugin.content.directoryName), paths(plugin).content);
      await syncFileSystem(directory);
      await save(plugin);
      await removeUnusedContent(directory, plugin);
    },
    async remove({ id }) {
      await refuseIfMounted(join(root, id));
      await rm(join(root, id, recordName), { force: true });
      await removeTree(join(root, id));
    },
    prepareMountSource: (source) => prepareMountSource(join(root, "state"), source),
    async prepareRun(plugin) {
      const { socketDirectory, propagatedMount } = paths(plugin);
      await removeTree(socketDirectory);
      await makeDirectories(socketDirectory, 0o700);
      if (plugin.content.config.PropagatedMount === "") return [];
      return await prepareSharedMount(propagatedMount);
    },
    async detachDisconnected(mountPoints) {
      for (const point of await findDisconnected(corePath, mountPoints)) await detach(point);
    },
    async cleanUpRun(plugin) {
      const { socketDirectory, propagatedMount } = paths(plugin);
      await removeTree(socketDirectory);
      if ((await mountsBelow(propagatedMount)).length === 0) return;
      // The mounts are detached while they are still shared, so that their copies in other mount
      // namespaces are detached too. The bind mounts of containers are not affected.
      for (const { point } of (await mountsBelow(propagatedMount)).toReversed())
        await detach(point);
    },
    readLogTail: (plugin) => readLogTail(paths(plugin).log).catch(() => ""),
  };
}

/**
 * The host's own directory is used if it exists, because it has the state from an earlier dockerd.
 * Once `stateRoot` exists it takes precedence, so that installing Docker does not hide the state.
 */
async function prepareMountSource(stateRoot: string, source: string): Promise<string> {
  const path = resolve("/", source);
  if (!`${path}/`.startsWith(`${dockerPluginRoot}/`)) return source;
  if (!(await pathExists(stateRoot)) && (await pathExists(dockerPluginRoot))) return source;
  const mapped = join(stateRoot, relative(dockerPluginRoot, path));
  if (!(await pathExists(mapped))) await makeDirectories(mapped, 0o700);
  return mapped;
}

/** Removes the content directories that `plugin` does not use. A failure is retried at the next start. */
async function removeUnusedContent(directory: string, plugin: Plugin | null): Promise<void> {
  for (const name of await listDirectory(directory)) {
    if (!contentName.test(name) || name === plugin?.content.directoryName) continue;
    await removeTree(join(directory, name)).catch(() => {});
  }
}

/**
 * Makes `directory` a shared mount, so that the plugin's mounts in it propagate to the host.
 * Returns the mount points that it already contains.
 */
async function prepareSharedMount(directory: string): Promise<readonly string[]> {
  await makeDirectories(directory, 0o755);
  const path = await realpath(directory);
  const points = (await mountsBelow(path)).map(({ point }) => point);
  if (!points.includes(path)) {
    await runProgram("mount", ["--bind", "--", path, path], mountTimeoutMs);
    // Leave the parent's peer group, in which each of the plugin's mounts would appear twice.
    await runProgram("mount", ["--make-private", "--", path], mountTimeoutMs);
  }
  await runProgram("mount", ["--make-shared", "--", path], mountTimeoutMs);
  return points.filter((point) => point !== path);
}

async function detach(point: string): Promise<void> {
  const args = ["--lazy", "--no-canonicalize", "--internal-only", "--", point];
  await runProgram("umount", args, mountTimeoutMs);
}

async function readLogTail(path: string): Promise<string> {
  const file = await open(path);
  try {
    const position = Math.max(0, (await file.stat()).size - logTailBytes);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(logTailBytes), { position });
    // The first line may be incomplete, and the text after the last newline is not a record.
    const lines = buffer
      .toString("utf8", 0, bytesRead)
      .split("\n")
      .slice(position > 0 ? 1 : 0, -1);
    const records = lines.slice(-logTailLines).map((line) => JSON.parse(line) as { log: string });
    return records.map(({ log }) => log.trim()).join("; ");
  } finally {
    await file.close();
  }
}
