/** A node's part of the mesh: it follows the leader's assignment, and reports what it has applied. */
import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import { CoalescedJob } from "../../../lib/coalesced-job.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import { type MeshPhase, sendsInMesh } from "../../../model/mesh.ts";
import type { NodeDescription } from "../../../model/node.ts";
import { encryptedPort } from "../../../overlay-net/plan/encryption.ts";
import type { MeshTunnels } from "../../../overlay-net/plan/tunnels.ts";
import type { MeshAssignment, MeshPeer, MeshToAgent, MeshToManager } from "../../../wire/mesh.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import { meshDevice } from "../model/addresses.ts";
import { assessMesh, ignoredPingsText, type MeshFinding } from "./condition.ts";
import { findActiveKey, updateKeys } from "./keys.ts";
import { drainMsMax, drainPollMs, tickMs } from "./limits.ts";
import type { MeshHost, MeshKey } from "./mesh-host.ts";
import { MeshInterface } from "./mesh-interface.ts";

export interface NodeMeshOptions {
  readonly nodeId: string;
  readonly host: MeshHost;
  readonly native: Pick<NativeCore, "call">;
  /** Resolves when the networks have applied the latest tunnels. */
  readonly applyNetworks: () => Promise<void>;
  /** Called when `describe` would return something else. */
  readonly onStatus: () => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export type AgentMesh = Pick<
  NodeMesh,
  "tunnels" | "start" | "setDataPathPort" | "assign" | "receive"
>;

export class NodeMesh {
  readonly #options: NodeMeshOptions;
  readonly #clock: Clock;
  readonly #tickJob = new CoalescedJob(() => this.#tick());
  readonly #saveJob = new CoalescedJob(() => this.#save());
  #interface: MeshInterface;
  /** Null while the mesh is off. */
  #phase: MeshPhase | null = null;
  #appliedPhase: MeshPhase | null = null;
  #peers: readonly MeshPeer[] = [];
  #self: MeshPeer | undefined;
  #keys: readonly MeshKey[] = [];
  /** The node's description without the mesh, and the swarm's VXLAN port. */
  #description: NodeDescription | null = null;
  #dataPathPort: number | null = null;
  /** False while packets to mesh addresses could take the default route. */
  #isGuarded = false;
  /** While the mesh is off: until when its interface may stay. Null if there is none. */
  #drainUntil: number | null = null;
  #hasAssignment = false;
  #isConfirming = false;
  #tunnels: MeshTunnels | null = null;
  #onTunnels: () => void = () => {};
  #send: (message: MeshToManager) => void = () => {};
  /** What was published last, to detect changes. */
  readonly #published = { tunnels: "", status: "", seen: "", problem: "" };
  #cancelTick: () => void = () => {};
  #isStopped = false;

  constructor(options: NodeMeshOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#interface = this.#createInterface();
  }

  /** How the overlay networks reach other nodes, or null while the mesh is off. */
  get tunnels(): MeshTunnels | null {
    return this.#tunnels;
  }

  /** The `host:port` at which other nodes connect to this one in the mesh, or null. */
  get address(): string | null {
    const isUsed = sendsInMesh(this.#phase) && this.#self !== undefined;
    return isUsed ? `${this.#self?.address}:${this.#options.host.port}` : null;
  }

  /** True while the node sends through the mesh, but has not tested its paths yet. */
  get isSearching(): boolean {
    if (!sendsInMesh(this.#phase)) return false;
    const unknown = this.#interface.paths.listPeers("unknown");
    return this.#appliedPhase === null || unknown.some(({ isReady }) => isReady);
  }

  get finding(): MeshFinding | null {
    if (this.#phase === null) return null;
    const { paths, problem } = this.#interface;
    return assessMesh({
      phase: this.#phase,
      problem,
      ignoresPings: this.#options.host.ignoresPings(),
      isRelay: Boolean(this.#self?.relay),
      reachedCount: paths.listPeers("up").length,
      unreachable: paths.listPeers("down"),
    });
  }

  /** Restores the saved mesh, before the first description and before the networks start. */
  async load(): Promise<void> {
    const saved = await this.#options.host.load();
    if (saved === null) return;
    this.#keys = saved.keys;
    this.#setAssignment(saved.phase, saved.peers);
    this.#isGuarded = this.#self !== undefined;
    this.#publishTunnels();
  }

  /** Adds the mesh to the node's description. */
  async describe(description: NodeDescription): Promise<NodeDescription> {
    this.#description = description;
    if (this.#phase === null) return description;
    const { host } = this.#options;
    const certificateKey = description.certificate?.key;
    const keys = updateKeys(this.#keys, this.#self?.key, certificateKey, () => host.createKey());
    if (keys !== this.#keys) {
      this.#keys = keys;
      await this.#saveJob.run();
    }
    const endpoints = await host.listEndpoints(description);
    const { underlayMtu, ...status } = this.#status();
    const publicKeys = this.#keys.map(({ publicKey }) => publicKey);
    const mesh = { keys: publicKeys, port: host.port, endpoints, ...status };
    return { ...description, underlayMtu, mesh };
  }

  /**
   * Resolves when the interface has been restored, or that has failed. `onTunnels` is called for each
   * later change of `tunnels`.
   */
  async start(dataPathPort: number, onTunnels: () => void): Promise<void> {
    this.setDataPathPort(dataPathPort);
    await this.#tickJob.run();
    this.#onTunnels = onTunnels;
  }

  setDataPathPort(port: number): void {
    this.#dataPathPort = port;
  }

  /** Takes the assignment with which a session begins. It is absent while the mesh is off. */
  assign(assignment: MeshAssignment | undefined, send: (message: MeshToManager) => void): void {
    this.#send = send;
    this.#published.seen = "";
    // An interface can be left from before the daemon started.
    const isFirst = !this.#hasAssignment;
    this.#hasAssignment = true;
    if (isFirst && assignment === undefined) this.#drainUntil ??= this.#clock.now() + drainMsMax;
    this.#change(assignment?.phase ?? null, assignment?.peers ?? []);
  }

  receive(message: MeshToAgent): void {
    if (message.kind === "mesh-query") {
      const { isKernel, paths } = this.#interface;
      const problem =
        this.#interface.problem ?? (this.#options.host.ignoresPings() ? ignoredPingsText : null);
      const report = { isKernel, problem, paths: paths.listPaths() };
      this.#send({ kind: "mesh-report", sequence: message.sequence, report });
      return;
    }
    const { phase, put, remove } = message;
    const replaced = new Set([...remove, ...put.map(({ nodeId }) => nodeId)]);
    const kept = this.#phase === null ? [] : this.#peers;
    this.#change(phase, [...kept.filter(({ nodeId }) => !replaced.has(nodeId)), ...put]);
  }

  /** Leaves the interface in place, because containers keep running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTick();
    await Promise.all([this.#tickJob.idle(), this.#saveJob.idle()]);
    await this.#options.host.listenAt(null);
  }

  /** Removes the interface when the node leaves the swarm. */
  async leave(): Promise<void> {
    await this.stop();
    if (this.#phase !== null || this.#drainUntil !== null) await this.#removeInterface();
  }

  #createInterface(): MeshInterface {
    const { native, host, random } = this.#options;
    return new MeshInterface(native, host, random);
  }

  #setAssignment(phase: MeshPhase, peers: readonly MeshPeer[]): void {
    this.#phase = phase;
    this.#peers = peers;
    this.#self = peers.find(({ nodeId }) => nodeId === this.#options.nodeId);
    this.#drainUntil = null;
  }

  #change(phase: MeshPhase | null, peers: readonly MeshPeer[]): void {
    const wasOn = this.#phase !== null;
    if (phase !== null) this.#setAssignment(phase, peers);
    else if (wasOn) {
      this.#phase = null;
      this.#appliedPhase = null;
      this.#drainUntil = this.#clock.now() + drainMsMax;
    }
    if (wasOn || phase !== null) void this.#saveJob.run();
    this.#publishTunnels();
    this.#publishStatus();
    void this.#tickJob.run();
  }

  async #save(): Promise<void> {
    const [phase, peers, keys] = [this.#phase, this.#peers, this.#keys];
    try {
      await this.#options.host.save(phase === null ? null : { phase, peers, keys });
    } catch (error) {
      // The mesh works without it. After a restart, the node waits for a manager.
      this.#options.log.error({ error: errorMessage(error) }, "saving the mesh failed");
    }
  }

  async #tick(): Promise<void> {
    this.#cancelTick();
    if (this.#isStopped || (this.#phase === null && this.#drainUntil === null)) return;
    const phase = this.#phase;
    const isUpdated = await this.#updateInterface();
    if (phase === null) await this.#drain();
    this.#publishTunnels();
    if (isUpdated && phase !== null && phase !== this.#appliedPhase) this.#confirm(phase);
    this.#publishStatus();
    this.#publishSeenEndpoints();
    if (this.#isStopped) return;
    const next = after(this.#clock.now(), phase === null ? drainPollMs : tickMs);
    this.#cancelTick = this.#clock.wakeAt(next, () => void this.#tickJob.run());
  }

  async #updateInterface(): Promise<boolean> {
    const [self, port] = [this.#self, this.#dataPathPort];
    const key = findActiveKey(this.#keys, self?.key);
    if (!self || !key || port === null || this.#description === null) return false;
    const desired = {
      self,
      peers: this.#peers,
      privateKey: key.privateKey,
      underlayMtu: this.#description.underlayMtu,
      vxlanPorts: [port, encryptedPort(port)],
      isExclusive: this.#phase === "on",
    };
    const isUpdated = await this.#interface.update(desired, this.#clock.now());
    const { problem, isKernel } = this.#interface;
    if (isUpdated || problem !== null) this.#isGuarded = isKernel !== null;
    if (problem !== null && problem !== this.#published.problem)
      this.#options.log.error({ error: problem }, "the mesh is not working; retrying");
    this.#published.problem = problem ?? "";
    return isUpdated;
  }

  /** Reports a phase once the networks follow it. The pings must not wait for that. */
  #confirm(phase: MeshPhase): void {
    if (this.#isConfirming) return;
    this.#isConfirming = true;
    void this.#options.applyNetworks().then(() => {
      this.#isConfirming = false;
      if (this.#phase !== phase) return;
      this.#appliedPhase = phase;
      this.#options.log.info({ phase }, "applied a phase of the mesh");
      this.#publishStatus();
    });
  }

  /** An exec or a volume copy that began inside the mesh continues there. */
  async #drain(): Promise<void> {
    const mayStay = this.#self !== undefined && this.#clock.now() < (this.#drainUntil ?? 0);
    if (mayStay && (await this.#options.host.hasConnections())) return;
    if (this.#phase !== null || !(await this.#removeInterface())) return;
    this.#interface = this.#createInterface();
    this.#isGuarded = false;
    if (this.#phase !== null) return;
    [this.#drainUntil, this.#self, this.#peers, this.#keys] = [null, undefined, [], []];
  }

  async #removeInterface(): Promise<boolean> {
    try {
      await this.#interface.remove();
      return true;
    } catch (error) {
      this.#options.log.warn({ error: errorMessage(error) }, "removing the mesh failed");
      return false;
    }
  }

  #status() {
    const reachedCount = this.#interface.paths.listPeers("up").length;
    return {
      underlayMtu: this.#interface.pathMtu(this.#description?.underlayMtu ?? 0),
      // The node is then named as the one that holds up the switch.
      phase:
        this.#phase === "prepare" && this.#options.host.ignoresPings() ? null : this.#appliedPhase,
      ...(this.#phase === "prepare" && { reachedCount }),
    };
  }

  #publishStatus(): void {
    const status = this.#phase === null ? "" : JSON.stringify([this.#status(), this.#self?.key]);
    if (status === this.#published.status || this.#isStopped) return;
    this.#published.status = status;
    this.#options.onStatus();
  }

  #publishTunnels(): void {
    const phase = this.#phase;
    const addresses = this.#peers.map(({ nodeId, address }) => [nodeId, address] as const);
    const unreachable = this.#interface.paths.listPeers("down").map(({ nodeId }) => nodeId);
    const localAddress = (this.#isGuarded ? this.#self?.address : null) ?? null;
    const text = phase === null ? "" : [phase, localAddress, addresses, unreachable].join(";");
    if (text === this.#published.tunnels) return;
    this.#published.tunnels = text;
    this.#tunnels = phase && {
      phase,
      device: meshDevice(this.#options.nodeId),
      localAddress,
      addresses: new Map(addresses),
      unreachable: new Set(unreachable),
    };
    this.#onTunnels();
  }

  #publishSeenEndpoints(): void {
    const isRelay = this.#phase !== null && Boolean(this.#self?.relay);
    const endpoints = isRelay ? this.#interface.paths.listSeenEndpoints() : [];
    if (endpoints.join() === this.#published.seen) return;
    this.#published.seen = endpoints.join();
    this.#send({ kind: "mesh-seen", endpoints });
  }
}
