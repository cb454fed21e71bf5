/** Keeps a node's WireGuard interface, its peers and its detours as they should be. */
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import type { MeshPeer } from "../../../wire/mesh.ts";
import { type NativeCore, NativeError } from "../../../wire/native-core.ts";
import type { NativeMeshSettings } from "../../../wire/native-mesh.ts";
import { addressVia, meshDevice } from "../model/addresses.ts";
import { setupRetryMs, underlayMtuMax, wireGuardOverheadBytes } from "./limits.ts";
import type { MeshHost } from "./mesh-host.ts";
import { PathFinder } from "./path-finder.ts";

export interface DesiredInterface
  extends Pick<NativeMeshSettings, "privateKey" | "vxlanPorts" | "isExclusive"> {
  readonly self: MeshPeer;
  /** A change of any peer replaces the list. */
  readonly peers: readonly MeshPeer[];
  readonly underlayMtu: number;
}

export class MeshInterface {
  readonly paths: PathFinder;
  readonly #native: Pick<NativeCore, "call">;
  readonly #host: Pick<MeshHost, "port" | "listenAt">;
  #peers: readonly MeshPeer[] = [];
  #appliedSettings = "";
  #retryAt = 0;
  #isKernel: boolean | null = null;
  #problem: string | null = null;

  constructor(native: Pick<NativeCore, "call">, host: MeshHost, random: Random) {
    this.#native = native;
    this.#host = host;
    this.paths = new PathFinder(random);
  }

  /** Null while the interface does not exist. */
  get isKernel(): boolean | null {
    return this.#isKernel;
  }

  /** The reason why the last attempt to update the interface failed, or null. */
  get problem(): string | null {
    return this.#problem;
  }

  /** Returns the largest packet that the mesh carries to all peers. */
  pathMtu(underlayMtu: number): number {
    return Math.min(interfaceMtu(underlayMtu), this.paths.smallestMtu());
  }

  /** Applies `desired` and sends the pings that are due. Returns false after a failure. */
  async update(desired: DesiredInterface, now: number): Promise<boolean> {
    if (now < this.#retryAt) return false;
    try {
      await this.#update(desired, now);
      this.#problem = null;
      return true;
    } catch (error) {
      // The core restarts by itself, and the interface works meanwhile.
      const isCoreDown = error instanceof ShoalError && !(error instanceof NativeError);
      if (isCoreDown && this.#isKernel !== null) return false;
      this.#problem = error instanceof NativeError ? error.reason : errorMessage(error);
      this.#appliedSettings = "";
      this.#retryAt = now + setupRetryMs;
      return false;
    }
  }

  async remove(): Promise<void> {
    await this.#host.listenAt(null);
    await this.#native.call("mesh-remove", {});
  }

  async #update(desired: DesiredInterface, now: number): Promise<void> {
    const { self, peers, underlayMtu, ...rest } = desired;
    if (rest.vxlanPorts.includes(this.#host.port)) {
      throw new Error(
        `the mesh and VXLAN both need UDP port ${this.#host.port}; let the node leave, and join it again with another port in --listen-addr`,
      );
    }
    if (peers !== this.#peers) this.paths.assign(self, peers);
    this.#peers = peers;
    const device = meshDevice(self.nodeId);
    const relays = peers.filter((peer) => peer.relay !== 0);
    const settings: NativeMeshSettings = {
      ...rest,
      device,
      port: this.#host.port,
      mtu: interfaceMtu(underlayMtu),
      pathMtu: this.pathMtu(underlayMtu),
      address: self.address,
      relayAddresses: relays.map(({ relay }) => addressVia(self.address, relay)).sort(),
      isRelay: self.relay !== 0,
    };
    let { state } = await this.#native.call("mesh-read", { device });
    this.#isKernel = state?.isKernel ?? null;
    if (!state?.isIntact || JSON.stringify(settings) !== this.#appliedSettings) {
      await this.#native.call("mesh-put", settings);
      await this.#host.listenAt(self.address);
      this.#appliedSettings = JSON.stringify(settings);
      state ??= (await this.#native.call("mesh-read", { device })).state;
    }
    if (state === null) throw new Error(`the interface ${device} was removed as it was set up`);
    this.#isKernel = state.isKernel;
    const update = this.paths.advance(state, settings.mtu, now);
    const isEmpty = update.peers.length + update.pings.length === 0 && update.detours === null;
    if (!isEmpty) await this.#native.call("mesh-update", { device, ...update });
  }
}

function interfaceMtu(underlayMtu: number): number {
  return Math.min(underlayMtu, underlayMtuMax) - wireGuardOverheadBytes;
}
