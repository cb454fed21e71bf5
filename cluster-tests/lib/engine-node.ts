/** A test fixture that runs one engine with the real native core in its own directory. */

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { ContainerBackend, ContainerFiles } from "../../src/backend/containers.ts";
import { createCommit } from "../../src/engine/adapters/containers/commit.ts";
import { createContainerFiles } from "../../src/engine/adapters/containers/files.ts";
import { jsonFileLogs } from "../../src/engine/adapters/containers/logs/json-file-log.ts";
import { createContainerRecords } from "../../src/engine/adapters/containers/records.ts";
import { readSmallFile } from "../../src/engine/adapters/containers/small-file.ts";
import { createVolumeStore } from "../../src/engine/adapters/containers/volume-store.ts";
import { hostFacts } from "../../src/engine/adapters/host/facts.ts";
import { createUserNamespaceHost } from "../../src/engine/adapters/host/user-namespaces.ts";
import { createEngine, type Engine } from "../../src/engine/engine.ts";
import { noNetworks } from "../../src/engine/testing/no-networks.ts";
import { showsHostIds } from "../../src/engine/user-namespaces/volume-mapping.ts";
import { openImageStore } from "../../src/image/store/store.ts";
import { systemClock } from "../../src/io/host/system-clock.ts";
import { packArchive } from "../../src/io/native/archives.ts";
import { connectNative, type NativeClient } from "../../src/io/native/client.ts";
import { type CoreSupervisor, spawnCore } from "../../src/io/native/core-supervisor.ts";
import { silentLog } from "../../src/lib/log.ts";
import type { ImageStore } from "../../src/specs/image/image-store.ts";
import { createEngineExecutor } from "../../src/worker/engine-executor.ts";
import type { Executor } from "../../src/worker/executor.ts";

const binary =
  process.env["SHOAL_CORE"] ??
  new URL("../../native/target/release/shoal-core", import.meta.url).pathname;
/** The cgroup parent is unique to each process, because tests may run concurrently. */
const cgroupParent = `/shoal-engine-test-${process.pid}`;
/** The first missing prerequisite of these tests, or null if they can run. */
export const missing: string | null =
  process.getuid?.() !== 0
    ? "root"
    : !existsSync(binary)
      ? binary
      : !existsSync("/usr/bin/busybox")
        ? "/usr/bin/busybox"
        : null;

export interface EngineNode {
  readonly root: string;
  readonly supervisor: CoreSupervisor;
  readonly native: NativeClient;
  readonly images: ImageStore;
  readonly engine: Engine;
  readonly files: ContainerFiles;
  readonly commit: ContainerBackend["commit"];
}

/**
 * Creates a wrapper that runs the core in its own network namespace, so that no networks or ports
 * are created on the host.
 */
async function inOwnNetwork(root: string): Promise<string> {
  const program = join(root, "core-in-namespace");
  if (existsSync(program)) return program;
  const namespace = join(root, "host-netns");
  await mkdir(root, { recursive: true });
  await writeFile(namespace, "");
  execFileSync("unshare", [`--net=${namespace}`, "ip", "link", "set", "lo", "up"]);
  const text = `#!/bin/sh\nexec nsenter --net=${namespace} ${binary} "$@"\n`;
  await writeFile(program, text, { mode: 0o755 });
  return program;
}

/** Opens the node in `root`, and starts the core unless it is already running. */
export async function open(root: string): Promise<EngineNode> {
  const socketPath = join(root, "exec", "core.sock");
  const supervisor = await spawnCore({
    binary: await inOwnNetwork(root),
    execRoot: join(root, "exec"),
    socketPath,
    cgroupParent,
    log: silentLog,
  });
  const native = connectNative({ socketPath, log: silentLog });
  await native.ready();
  const dataRoot = join(root, "data");
  const images = await openImageStore({
    dataRoot,
    unpack: (archive, diffId, destination, digest) =>
      native.call("unpack", { archive, digest, diffId, destination, devices: "make" }),
    pack: async (layer, omitsRoot) =>
      (await packArchive(native, "diff", { upper: layer, compression: "none", omitsRoot })).archive,
    clock: systemClock,
    log: silentLog,
    machine: "x86_64",
  });
  const records = createContainerRecords(dataRoot, join(root, "exec"));
  const engine = createEngine({
    initPath: binary,
    native,
    images,
    records,
    volumes: createVolumeStore(dataRoot),
    logs: jsonFileLogs,
    host: { ...hostFacts, appArmorProfile: async () => "" },
    userNamespaceHost: createUserNamespaceHost(binary, dataRoot),
    networks: noNetworks,
    readFile: (id, path) => readSmallFile(files, id, path),
    clock: systemClock,
    log: silentLog,
    cgroupParent,
    architecture: "amd64",
  });
  await engine.open();
  const files = createContainerFiles({
    native,
    images,
    get: (reference) => engine.get(reference),
    records,
    mountDirectory: join(root, "exec", "roots"),
    holdVolumes: (container) => engine.volumes.mountForCopy(container),
    showsHostIds: (container, mount) => showsHostIds(engine, container, mount),
    coreBinary: binary,
  });
  const commit = createCommit({
    native,
    images,
    files,
    engine,
    containerDirectory: records.containerDirectory,
  });
  return { root, supervisor, native, images, engine, files, commit };
}

/** Returns an executor for this engine. Its tasks stop without waiting for open connections. */
export function executorOf({ engine }: EngineNode): Executor {
  return createEngineExecutor({
    memoryBytes: 2 ** 33,
    sockets: {
      open: () => Promise.reject(new Error("this test node has no API")),
      remove: async () => {},
    },
    engine,
    images: { fetch: async () => {} },
    clock: systemClock,
    corePath: "",
    runReadinessProbe: () => {},
    waitForDrain: () => Promise.resolve(),
  });
}

/** Disconnects this process. The core and its containers keep running. */
export function leave(node: EngineNode): void {
  node.engine.close();
  node.supervisor.close();
  node.native.close();
}

/** Removes every container, stops the core, and deletes its data. */
export async function destroy(node: EngineNode): Promise<void> {
  for (const container of await node.engine.list()) await node.engine.remove(container.id, true);
  node.supervisor.close();
  await node.native.call("shutdown", {});
  leave(node);
  execFileSync("sh", [
    "-c",
    `umount -l ${node.root}/exec/netns ${node.root}/exec/secrets ${node.root}/host-netns 2>/dev/null; true`,
  ]);
  await rm(node.root, { recursive: true, force: true });
}
