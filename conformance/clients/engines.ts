/**
 * The engines that Docker API clients are tested against: a Shoal node and the dockerd on PATH.
 * Each runs in its own namespaces.
 */
import { existsSync } from "node:fs";
import { appendFile, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { must, until } from "../../cluster-tests/lib/command.ts";
import { getDockerd, hasDockerd } from "../../cluster-tests/lib/dockerd.ts";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";

export const engineNames = ["shoal", "dockerd"] as const;
export type EngineName = (typeof engineNames)[number];

/**
 * The TCP address on which both engines listen inside their namespaces, in addition to their Unix
 * sockets.
 */
export const tcpHost = "tcp://127.0.0.1:2375";
/** The names under which the clients' tests expect a small image. */
const imageNames = ["alpine:3.10", "alpine:latest", "busybox:latest"];
/** Users that exist in the Alpine image but not in the busybox test image. */
const moreUsers = "postgres:x:70:70::/var/lib/postgresql:/bin/sh\n";

/** Returns the reason why this engine cannot run on this host, or null if it can. */
export function missingFor(name: EngineName): string | null {
  return name === "dockerd" && !hasDockerd ? "dockerd is not installed" : null;
}

/** Starts the engine and loads the images. Call `destroy` on the result to remove it. */
export async function startEngine(name: EngineName): Promise<LoneNode> {
  const node = await LoneNode.create(name);
  try {
    await node.inside("mount", "--make-rshared", "/");
    if (name === "shoal") await node.start("-H", tcpHost, "--tls=false");
    else {
      await isolateRunDirectory(node);
      await startDockerd(node, ["-H", tcpHost]);
    }
    const tar = await withUsers(await busyboxTar(node.folder), node.folder);
    for (const image of imageNames) await node.docker("import", tar, image);
    return node;
  } catch (error) {
    await node.destroy();
    throw error;
  }
}

/** Gives the node an empty /run and /etc/docker, so that it cannot see an engine that runs on this machine. */
export async function isolateRunDirectory(node: LoneNode): Promise<void> {
  const script =
    "mount -t tmpfs tmpfs /run && mkdir -p /run/docker /etc/docker && mount -t tmpfs tmpfs /etc/docker";
  await node.inside("sh", "-c", script);
}

/**
 * Starts containerd as a service of its own, as Docker's packages do. dockerd finds its socket. A
 * containerd that dockerd 29 starts itself inherits the umask 0, and passes it on to every exec.
 */
export async function startContainerd(node: LoneNode): Promise<void> {
  const config = join(node.folder, "containerd.toml");
  const log = join(node.folder, "containerd.log");
  const settings = [
    "version = 2",
    `root = "${node.folder}/containerd"`,
    'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]',
  ];
  await writeFile(config, settings.join("\n"));
  const command = `umask 022; exec setsid containerd --config ${config}`;
  await node.inside("sh", "-c", `(${command}) >${log} 2>&1 </dev/null &`);
  await until("containerd to answer", () => node.inside("ctr", "version"));
}

/** Starts dockerd on a node that `isolateRunDirectory` has prepared, and waits until it responds. */
export async function startDockerd(
  node: LoneNode,
  extraFlags: readonly string[],
  imageStore: "overlay2" | "containerd" = "overlay2",
): Promise<void> {
  const storeFlag =
    imageStore === "overlay2" ? "--storage-driver=overlay2" : "--feature=containerd-snapshotter";
  const flags = [
    ...["--data-root", node.dataRoot, "--exec-root", "/run/docker", "--pidfile", "/run/docker.pid"],
    ...["-H", `unix://${node.socket}`, storeFlag, ...extraFlags],
    ...["--exec-opt", "native.cgroupdriver=cgroupfs", "--cgroup-parent", node.cgroupParent],
  ];
  const log = join(node.folder, "dockerd.log");
  // Prefer local images, so that services need no registry.
  const command = `DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 exec setsid ${getDockerd().path} ${flags.join(" ")}`;
  await node.inside("sh", "-c", `(${command}) >>${log} 2>&1 </dev/null &`);
  await until("dockerd to answer", async () =>
    existsSync(node.socket) &&
    (await node.call("GET", "/_ping", undefined, { raw: true })).status === 200
      ? true
      : null,
  );
}

/** Stops the node's dockerd and waits until its process has exited. */
export async function stopDockerd(node: LoneNode): Promise<void> {
  const pid = await node.inside("cat", "/run/docker.pid");
  await node.inside("kill", pid);
  await until("dockerd to exit", async () =>
    (await node.tryInside("kill", "-0", pid)).code === 0 ? null : true,
  );
}

/**
 * Adds the users and directories that the tests expect to the root file system in `tar`. The
 * archive is rebuilt, because dockerd rejects duplicate paths.
 */
async function withUsers(tar: string, folder: string): Promise<string> {
  const root = join(folder, "root");
  await mkdir(join(root, "var/opt"), { recursive: true });
  await must("tar", ["-xf", tar, "-C", root]);
  await appendFile(join(root, "etc/passwd"), moreUsers);
  await must("tar", ["-cf", tar, "-C", root, "."]);
  return tar;
}
