/** A swarm of Shoal or of dockerd, driven through the Engine API. */
import { socketOf } from "../peer.ts";
import { addressOf, Cluster, callApi, image, managerCount } from "./cluster.ts";

interface SwarmNode {
  readonly Description: { readonly Hostname: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

export class SwarmCluster extends Cluster {
  async form(archive: string): Promise<void> {
    for (const node of this.nodes) await this.boot(node, archive);
    const address = addressOf(this.first);
    await this.docker(this.first, "swarm", "init", "--advertise-addr", address);
    for (const [index, node] of this.nodes.entries()) {
      if (index === 0) continue;
      const role = index < managerCount ? "manager" : "worker";
      const token = await this.docker(this.first, "swarm", "join-token", "-q", role);
      await this.docker(node, "swarm", "join", "--token", token, `${address}:2377`);
    }
  }

  async isReady(): Promise<boolean> {
    const ready = (await this.#listNodes()).filter(
      ({ Status, ManagerStatus }) =>
        Status.State === "ready" && (ManagerStatus?.Reachability ?? "reachable") === "reachable",
    );
    return ready.length === this.nodes.length;
  }

  async findLeader(): Promise<string | null> {
    const leader = (await this.#listNodes()).find((node) => node.ManagerStatus?.Leader);
    return leader?.Description.Hostname ?? null;
  }

  async create(via: string, name: string, tasks: number, timeoutMs: number): Promise<void> {
    const ContainerSpec = { Image: image, Command: ["sleep", "1d"], StopSignal: "SIGKILL" };
    const Mode = { Replicated: { Replicas: tasks } };
    const body = { Name: name, Mode, TaskTemplate: { ContainerSpec } };
    const socket = socketOf(this.folder, via);
    await callApi(socket, "/services/create", { method: "POST", body, timeoutMs });
  }

  async remove(name: string): Promise<void> {
    await callApi(socketOf(this.folder, this.first), `/services/${name}`, { method: "DELETE" });
  }

  async #listNodes(): Promise<readonly SwarmNode[]> {
    return await callApi(socketOf(this.folder, this.first), "/nodes");
  }
}
