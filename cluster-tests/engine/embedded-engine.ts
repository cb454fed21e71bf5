/**
 * Runs an engine inside the test's process, in place of the daemon of a `LoneNode`, so that tests can
 * call interfaces that the API does not expose. The engine shares mounts and PIDs with its core, so
 * the core enters only the node's network namespace.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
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
import { checkout, run } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";

const binary = process.env["SHOAL_CORE"] ?? join(checkout, "native/target/release/shoal-core");
/** The first missing prerequisite of these tests, or null if they can run. */
export const missing: string | null =
  process.getuid?.() !== 0
    ? "root"
    : !existsSync(binary)
      ? binary
      : !existsSync("/usr/bin/busybox")
        ? "/usr/bin/busybox"
        : null;

export interface EmbeddedEngine {
  readonly host: LoneNode;
  readonly supervisor: CoreSupervisor;
  readonly native: NativeClient;
  readonly images: ImageStore;
  readonly engine: Engine;
}

/** Opens the engine of `host`, and starts the core unless it is already running. */
export async function open(host: LoneNode): Promise<EmbeddedEngine> {
  const { dataRoot, execRoot, cgroupParent } = host;
  const socketPath = join(execRoot, "core.sock");
  const wrapper = join(host.folder, "core-in-network");
  // The supervisor replaces a running core if its program has changed.
  if (!existsSync(wrapper)) {
    const script = `#!/bin/sh\nexec nsenter -t ${host.initPid} -n ${binary} "$@"\n`;
    await writeFile(wrapper, script, { mode: 0o755 });
  }
  const supervisor = await spawnCore({
    binary: wrapper,
    execRoot,
    socketPath,
    cgroupParent,
    log: silentLog,
  });
  const native = connectNative({ socketPath, log: silentLog });
  await native.ready();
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
  const records = createContainerRecords(dataRoot, execRoot);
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
    mountDirectory: join(execRoot, "roots"),
    holdVolumes: (container) => engine.volumes.mountForCopy(container),
    showsHostIds: (container, mount) => showsHostIds(engine, container, mount),
    coreBinary: binary,
  });
  return { host, supervisor, native, images, engine };
}

/** Returns an executor for this engine. Its tasks stop without waiting for open connections. */
export function executorOf({ engine }: EmbeddedEngine): Executor {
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
export function leave(node: EmbeddedEngine): void {
  node.engine.close();
  node.supervisor.close();
  node.native.close();
}

/** Removes every container, stops the core, and destroys the node. */
export async function destroy(node: EmbeddedEngine): Promise<void> {
  const { execRoot } = node.host;
  for (const container of await node.engine.list()) await node.engine.remove(container.id, true);
  node.supervisor.close();
  await node.native.call("shutdown", {});
  leave(node);
  // The core mounts these only when it first needs them.
  await run("umount", ["-l", join(execRoot, "netns"), join(execRoot, "secrets")]);
  await node.host.destroy();
}
