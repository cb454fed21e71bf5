/**
 * The node on which other people's Compose files are read. It has no route to another host, and
 * everything but its own directory is read-only for the daemon and for the clients.
 */
import { mkdir } from "node:fs/promises";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";
import { homeOf } from "../clients/client-run.ts";

/** Every service uses this image. It has both an entrypoint and a command, so that overrides show. */
export const standIn = {
  name: "stand-in:latest",
  entrypoint: ["/image-entrypoint"],
  command: ["image-command"],
} as const;

const kernelFileSystems = ["proc", "sysfs", "devpts", "cgroup", "cgroup2"];
const predefinedNetworks = ["bridge", "host", "none", "ingress", "docker_gwbridge"];

/** Starts the node as a swarm, calls `work`, and removes the node. */
export async function withSandbox<T>(work: (node: LoneNode) => Promise<T>): Promise<T> {
  const node = await LoneNode.create("projects");
  try {
    await protectHost(node);
    await mkdir(homeOf(node));
    await node.start();
    await node.init();
    const changes = [
      `ENTRYPOINT ${JSON.stringify(standIn.entrypoint)}`,
      `CMD ${JSON.stringify(standIn.command)}`,
    ];
    const flags = changes.flatMap((change) => ["--change", change]);
    await node.docker("import", ...flags, await busyboxTar(node.folder), standIn.name);
    return await work(node);
  } finally {
    await node.destroy();
  }
}

/** The node has a mount namespace of its own, so the host's mounts stay as they are. */
async function protectHost(node: LoneNode): Promise<void> {
  const list = await node.inside("findmnt", "--json", "--list", "--uniq", "--output=TARGET,FSTYPE");
  const mounts: readonly { target: string; fstype: string }[] = JSON.parse(list).filesystems;
  await node.inside("mount", "--bind", node.folder, node.folder);
  for (const { target, fstype } of mounts) {
    // The node has its own /run, which covers the host's.
    if (kernelFileSystems.includes(fstype) || /^\/run(\/|$)/.test(target)) continue;
    await node.inside("mount", "--options=remount,bind,ro", target);
  }
  await node.inside("mount", "--make-rshared", "/");
}

/** Removes all that a project has left on the node. */
export async function clearSandbox(node: LoneNode): Promise<void> {
  const remove = async (path: string) => {
    const { status, message } = await node.call("DELETE", path);
    if (status >= 300) throw new Error(`DELETE ${path}: ${message}`);
  };
  for (const { Id } of await node.get<{ Id: string }[]>("/containers/json?all=1")) {
    await remove(`/containers/${Id}?v=1`);
  }
  for (const { Id, Name } of await node.get<{ Id: string; Name: string }[]>("/networks")) {
    if (!predefinedNetworks.includes(Name)) await remove(`/networks/${Id}`);
  }
  const { Volumes: volumes } = await node.get<{ Volumes: { Name: string }[] | null }>("/volumes");
  for (const { Name } of volumes ?? []) await remove(`/volumes/${Name}`);
  for (const kind of ["secrets", "configs"]) {
    for (const { ID } of await node.get<{ ID: string }[]>(`/${kind}`))
      await remove(`/${kind}/${ID}`);
  }
}
