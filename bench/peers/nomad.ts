/** A Nomad cluster whose Docker driver uses a dockerd on each node. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { dockerdCommand, type Engine, socketOf } from "../peer.ts";
import {
  addressOf,
  type Call,
  Cluster,
  callApi,
  image,
  managerCount,
  nodeCount,
} from "./cluster.ts";

interface NomadNode {
  readonly Status: string;
  readonly Drivers: { readonly docker?: { readonly Healthy: boolean } };
}

/** socat makes the API reachable from outside the node's network namespace. */
export const nomad: Engine = {
  name: "nomad",
  command: `${dockerdCommand} & sleep 3
    socat UNIX-LISTEN:$DIR/api.sock,fork,unlink-early TCP:127.0.0.1:4646 &
    nomad agent -config $DIR/nomad.json`,
};

export class NomadCluster extends Cluster {
  async form(archive: string): Promise<void> {
    for (const node of this.nodes) {
      const directory = this.directoryOf(node);
      await mkdir(directory, { recursive: true });
      await writeFile(join(directory, "nomad.json"), JSON.stringify(this.#configure(node)));
      await this.boot(node, archive);
    }
  }

  async isReady(): Promise<boolean> {
    const nodes = await this.#call<NomadNode[]>(this.first, "/nodes");
    const ready = nodes.filter((node) => node.Status === "ready" && node.Drivers.docker?.Healthy);
    return ready.length === nodeCount;
  }

  async findLeader(): Promise<string | null> {
    const leader = await this.#call<string>(this.first, "/status/leader");
    return this.nodes.find((node) => leader.startsWith(`${addressOf(node)}:`)) ?? null;
  }

  async create(via: string, name: string, tasks: number, timeoutMs: number): Promise<void> {
    const task = {
      Name: "sleep",
      Driver: "docker",
      KillSignal: "SIGKILL",
      Config: { image, command: "sleep", args: ["1d"] },
      Resources: { CPU: 10, MemoryMB: 16 },
    };
    const Job = { ID: name, TaskGroups: [{ Name: "tasks", Count: tasks, Tasks: [task] }] };
    await this.#call(via, "/jobs", { method: "POST", body: { Job }, timeoutMs });
  }

  async remove(name: string): Promise<void> {
    await this.#call(this.first, `/job/${name}?purge=true`, { method: "DELETE" });
  }

  async #call<T>(node: string, path: string, call?: Call): Promise<T> {
    return await callApi(join(this.directoryOf(node), "api.sock"), `/v1${path}`, call);
  }

  /** Keeps the default timeouts, and turns off everything that looks for other hosts. */
  #configure(node: string): object {
    const managers = this.nodes.slice(0, managerCount);
    const servers = managers.map(addressOf);
    const endpoint = `unix://${socketOf(this.folder, node)}`;
    return {
      data_dir: join(this.directoryOf(node), "nomad"),
      bind_addr: addressOf(node),
      addresses: { http: "127.0.0.1" },
      advertise: { http: addressOf(node) },
      disable_update_check: true,
      consul: { auto_advertise: false, server_auto_join: false, client_auto_join: false },
      server: {
        enabled: managers.includes(node),
        bootstrap_expect: managerCount,
        server_join: { retry_join: servers, retry_interval: "1s" },
      },
      client: {
        enabled: true,
        servers,
        network_interface: "eth0",
        cpu_total_compute: 20_000,
        options: {
          "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
        },
      },
      plugin: { docker: { config: { endpoint, gc: { image: false } } } },
    };
  }
}
