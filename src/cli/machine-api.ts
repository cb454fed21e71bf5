/** The Engine API client that the provisioner uses to configure a machine. */

import { join } from "node:path";
import { Writable } from "node:stream";
import type { InfoJson, NodeJson, SwarmJson } from "../specs/engine-types.ts";
import type { EngineApi, EngineSummary, SwarmNode } from "../tools/machine/engine-api.ts";
import { EngineClient } from "./client.ts";
import { resolveEndpoint } from "./host.ts";
import { loadArchive, openFile } from "./image-archive.ts";

/** The address on which every node listens for swarm traffic. */
const listenAddress = "0.0.0.0:2377";

export class HttpEngineApi implements EngineApi {
  readonly #certificates: string | null;

  /**
   * `certificates` is a directory that contains ca.pem, cert.pem and key.pem, for machines that are
   * reached over TCP.
   */
  constructor(certificates: string | null = null) {
    this.#certificates = certificates;
  }

  async ping(url: string, timeoutMs: number): Promise<boolean> {
    try {
      return await this.#withClient(url, (engine) => engine.ping(AbortSignal.timeout(timeoutMs)));
    } catch {
      // Any error means that the daemon is not reachable yet.
      return false;
    }
  }
  async summary(url: string): Promise<EngineSummary> {
    return await this.#withClient(url, async (engine) => {
      const { Version: fullVersion } = await engine.json<{ Version?: string }>("GET", "/version");
      // The version string starts with the Docker release whose API is served. Keep only Shoal's
      // version, which follows it.
      const Version = fullVersion?.replace(/^.*\+shoal\./, "");
      const { Swarm: swarm } = await engine.json<InfoJson>("GET", "/info");
      const state = swarm?.LocalNodeState ?? "inactive";
      const role = swarm?.ControlAvailable === true ? "manager" : "worker";
      return {
        version: Version === undefined ? "" : `v${Version}`,
        swarm: state === "active" ? role : state === "inactive" ? "-" : state,
      };
    });
  }
  async initSwarm(
    url: string,
    advertiseAddress: string,
    options?: { readonly mesh: boolean },
  ): Promise<void> {
    await this.#withClient(url, (engine) =>
      engine.json("POST", "/swarm/init", {
        body: {
          ListenAddr: listenAddress,
          AdvertiseAddr: advertiseAddress,
          DataPathAddr: "",
          DataPathPort: 0,
          ForceNewCluster: false,
          Spec: {
            Labels: options?.mesh ? { "shoal.mesh": "on" } : null,
            Orchestration: {},
            Raft: { ElectionTick: 0, HeartbeatTick: 0 },
            Dispatcher: {},
            CAConfig: {},
            TaskDefaults: {},
            EncryptionConfig: { AutoLockManagers: false },
          },
          AutoLockManagers: false,
          Availability: "",
          DefaultAddrPool: [],
          SubnetSize: 24,
        },
      }),
    );
  }
  async joinTokens(url: string): Promise<{ readonly worker: string; readonly manager: string }> {
    const { JoinTokens } = await this.#withClient(url, (engine) =>
      engine.json<SwarmJson>("GET", "/swarm"),
    );
    return { worker: JoinTokens.Worker, manager: JoinTokens.Manager };
  }
  async joinSwarm(
    url: string,
    request: { readonly advertiseAddress: string; readonly remote: string; readonly token: string },
  ): Promise<void> {
    await this.#withClient(url, (engine) =>
      engine.json("POST", "/swarm/join", {
        body: {
          ListenAddr: listenAddress,
          AdvertiseAddr: request.advertiseAddress,
          DataPathAddr: "",
          RemoteAddrs: [request.remote],
          JoinToken: request.token,
          Availability: "",
        },
      }),
    );
  }
  async inSwarm(url: string): Promise<boolean> {
    const { Swarm: swarm } = await this.#withClient(url, (engine) =>
      engine.json<InfoJson>("GET", "/info"),
    );
    return swarm?.LocalNodeState === "active" || swarm?.LocalNodeState === "pending";
  }
  async nodes(url: string): Promise<readonly SwarmNode[]> {
    const nodes = await this.#withClient(url, (engine) => engine.json<NodeJson[]>("GET", "/nodes"));
    return nodes.map(({ Description: description, Status: status, ManagerStatus: manager }) => ({
      hostname: description?.Hostname ?? "",
      address: status.Addr ?? "",
      state: status.State,
      manager: manager ? (manager.Leader ? "leader" : (manager.Reachability ?? "unknown")) : null,
      version: description?.Engine?.EngineVersion ?? "",
    }));
  }
  async heartbeatNs(url: string): Promise<number> {
    const { Spec: spec } = await this.#withClient(url, (engine) =>
      engine.json<SwarmJson>("GET", "/swarm"),
    );
    return spec.Dispatcher?.HeartbeatPeriod ?? 0;
  }
  async setHeartbeat(url: string, periodNs: number): Promise<void> {
    await this.#withClient(url, async (engine) => {
      const { Spec: spec, Version: version } = await engine.json<SwarmJson>("GET", "/swarm");
      await engine.json("POST", "/swarm/update", {
        query: { version: String(version.Index) },
        body: { ...spec, Dispatcher: { ...spec.Dispatcher, HeartbeatPeriod: periodNs } },
      });
    });
  }
  async loadImage(url: string, file: string): Promise<void> {
    const discard = new Writable({ write: (_chunk, _encoding, done) => done() });
    await this.#withClient(url, (engine) =>
      loadArchive({ engine: () => engine, out: discard }, openFile(file), {
        quiet: true,
        platform: null,
      }),
    );
  }

  async #withClient<T>(url: string, operation: (engine: EngineClient) => Promise<T>): Promise<T> {
    const certDirectory = url.startsWith("tcp://") ? this.#certificates : null;
    const file = (name: string): string | null =>
      certDirectory === null ? null : join(certDirectory, name);
    const options = {
      host: url,
      tls: null,
      tlsVerify: certDirectory === null ? null : true,
      caFile: file("ca.pem"),
      certFile: file("cert.pem"),
      keyFile: file("key.pem"),
    };
    const engine = new EngineClient(resolveEndpoint(options, {}));
    try {
      return await operation(engine);
    } finally {
      engine.close();
    }
  }
}
