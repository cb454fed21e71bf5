/**
 * Adds virtual machines to a swarm of network-namespace machines. Only virtual machines have their
 * own clock for a fault to change.
 */
import { readFileSync } from "node:fs";
import { mkdir, symlink } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { connect } from "node:tls";
import { forEachConcurrently } from "../../../src/tools/machine/cluster.ts";
import type { Machines } from "../../../src/tools/machine/provision.ts";
import type { Swarm } from "../../lib/swarm.ts";
import { storage as sharedStorage } from "../../lib/virtual-machines.ts";

/**
 * Creates these machines with the QEMU driver. `Swarm.make` then adds the others and joins all of
 * them.
 */
export async function makeVirtualMembers(
  swarm: Swarm,
  machines: Machines,
  names: readonly string[],
): Promise<void> {
  // Reuse the disk image that `script/test vm` caches, because building one takes minutes.
  const cache = join(sharedStorage, "cache");
  await mkdir(cache, { recursive: true });
  await mkdir(swarm.storage, { recursive: true });
  await symlink(cache, join(swarm.storage, "cache"));
  await forEachConcurrently(names, names.length, async (name) => {
    await machines.create(
      {
        name,
        driver: "qemu",
        address: null,
        subnet: swarm.subnet,
        swarm: null,
        cluster: swarm.name,
        role: swarm.managers.includes(name) ? "manager" : "worker",
        daemonArguments: [],
        daemonEnvironment: [],
        size: { processors: 1, memoryMb: 1024 },
      },
      { keepOnFailure: false, progress: () => {} },
    );
    const record = await machines.store.get(name);
    forward(swarm.socket(name), machines.driver("qemu").url(record), machines.store.certificates);
  });
}

/**
 * Forwards a machine's TLS API to the socket path that a network-namespace machine would have,
 * until this process exits.
 */
function forward(socket: string, url: string, certificates: string): void {
  const { hostname: host, port } = new URL(url);
  const [ca, cert, key] = ["ca", "cert", "key"].map((name) =>
    readFileSync(join(certificates, `${name}.pem`)),
  );
  createServer({ allowHalfOpen: true }, (client) => {
    // Ignore errors, because each side detects a broken connection on its own.
    pipeline(client, connect({ host, port: Number(port), ca, cert, key }), client, () => {});
  })
    .listen(socket)
    .unref();
}
