/** The contract of the Engine API with the node behind it, in the model's words. node/ implements it over engine, worker and manager. */

import type { Duplex } from "node:stream";
import type { Ipv4 } from "../lib/ipv4.ts";
import type { CgroupSupport } from "../model/cgroup-support.ts";
import type { Cluster, ClusterSpec } from "../model/cluster.ts";
import type { EngineEvent } from "../model/event.ts";
import type { Image, ImageStep, ImageUsage } from "../model/image.ts";
import type { JoinToken, JoinTokenSpec } from "../model/join-token.ts";
import type { LocalNetworkSpec, Network, NetworkSpec } from "../model/network.ts";
import type { Availability, Node, NodeLoad, NodeSpec } from "../model/node.ts";
import type { Proxies } from "../model/proxies.ts";
import type { GenericResource } from "../model/resources.ts";
import type { Secret, SecretSpec } from "../model/secret.ts";
import type { Service, ServiceSpec } from "../model/service.ts";
import type { Task } from "../model/task.ts";
import type { Volume, VolumeSpec } from "../model/volume.ts";
import type { BuildBackend } from "./builds.ts";
import type { ContainerBackend } from "./containers.ts";
import type { RegistryBackend } from "./registry.ts";

/** Everything throws ShoalError with docker's wording; nothing else is thrown but bugs. References are an id, a unique id prefix or a name. */
export interface Backend {
  readonly system: SystemBackend;
  readonly swarm: SwarmBackend;
  readonly nodes: NodeBackend;
  readonly services: ServiceBackend;
  readonly placement: PlacementBackend;
  readonly tasks: TaskBackend;
  readonly networks: NetworkBackend;
  readonly secrets: FileBackend;
  readonly configs: FileBackend;
  readonly images: ImageBackend;
  readonly registry: RegistryBackend;
  readonly builds: BuildBackend;
  readonly containers: ContainerBackend;
  readonly volumes: VolumeBackend;
  readonly elsewhere: ElsewhereBackend;
  readonly dashboard: DashboardBackend;
}

/** The place of a task's container in the swarm. */
export interface PlaceOfContainer {
  readonly containerId: string;
  /** Null: this one. */
  readonly node: {
    readonly name: string;
    /** A connection to that node's API, for requests that managers may send it. Throws naming the node. */
    connect(): Promise<Duplex>;
  } | null;
}
export interface ElsewhereBackend {
  /**
   * Finds a task's container by its id, the beginning of one, its name, or `SERVICE.SLOT`. Null when this node knows the
   * reference by itself, or is no manager, or when there is none. Throws when it fits several tasks, or a task without a container.
   */
  find(reference: string): Promise<PlaceOfContainer | null>;
}

export interface DashboardBackend {
  /** An address that signs one browser in, once. Throws where there is no dashboard. */
  link(): Promise<string>;
  /** Ends every sign-in and unused link, on all managers. */
  signOutAll(): Promise<void>;
}

export type LocalSwarmState = "inactive" | "pending" | "active" | "error" | "locked";
export interface LocalSwarm {
  readonly state: LocalSwarmState;
  readonly nodeId: string;
  readonly nodeAddress: string;
  readonly error: string;
  /** This node is a manager. */
  readonly controlAvailable: boolean;
  readonly managers: readonly { readonly nodeId: string; readonly address: string }[];
  /** Counted on managers; 0 on workers. */
  readonly nodeCount: number;
  readonly managerCount: number;
  /** On managers that can be asked; null otherwise. */
  readonly cluster: Cluster | null;
  /** Sentences for the warnings of `docker info`. */
  readonly warnings: readonly string[];
}
export interface SystemInfo {
  /** The configured addresses of `host-gateway`. Absent or empty: the default address. */
  readonly hostGatewayIps?: readonly string[];
  readonly id: string;
  readonly hostname: string;
  readonly version: string;
  readonly gitCommit: string;
  readonly builtAt: string;
  readonly kernelVersion: string;
  readonly osVersion: string;
  readonly operatingSystem: string;
  readonly architecture: string;
  readonly cpus: number;
  /** Their numbers as the kernel lists them: `0-3,8`. */
  readonly processors: string;
  /** As `processors`, of its memory. */
  readonly memoryNodes: string;
  readonly memoryBytes: number;
  /** Of the data root's file system, in docker's word: `extfs`. */
  readonly fileSystem: string;
  readonly dataRoot: string;
  readonly cgroupVersion: "1" | "2";
  readonly cgroups: CgroupSupport;
  readonly ipv4Forwarding: boolean;
  /** Containers get the default AppArmor profile. */
  readonly appArmor: boolean;
  /** Whether the data root's file system reports the types of directory entries; null if this could not be checked. */
  readonly supportsDType: boolean | null;
  readonly storageDriver: string;
  readonly labels: readonly string[];
  readonly genericResources: readonly GenericResource[];
  /** Of containers that name none. */
  readonly logDriver: string;
  /** URLs, asked before Docker Hub. */
  readonly registryMirrors: readonly string[];
  /** `host`, `host:port` or CIDR. */
  readonly insecureRegistries: readonly string[];
  /** The URLs may contain credentials. */
  readonly proxies: Proxies;
  readonly debug: boolean;
  readonly startedAtMs: number;
  /** Of the native core; null while it is not connected. */
  readonly coreVersion: string | null;
  /** Warnings about dangerous settings; each begins with "WARNING: ". */
  readonly warnings: readonly string[];
}
export interface SystemBackend {
  info(): Promise<SystemInfo>;
  /** Cheap: read for every ping. */
  swarm(): LocalSwarm;
  /** Past events since `sinceNs` that are still held, then live ones until `untilNs` or `signal`. */
  events(query: {
    readonly sinceNs: bigint | null;
    readonly untilNs: bigint | null;
    readonly signal: AbortSignal;
  }): AsyncIterable<EngineEvent>;
  diskUsage(): Promise<{ readonly layersBytes: number }>;
}

/** As the command's user gave them; empty where not. */
export interface AdvertisedAddresses {
  readonly listenAddress: string;
  readonly advertiseAddress: string;
  readonly dataPathAddress: string;
}
export interface InitRequest extends AdvertisedAddresses {
  readonly dataPathPort: number;
  readonly forceNewCluster: boolean;
  readonly autoLockManagers: boolean;
  readonly availability: Availability;
  readonly addressPools: readonly string[];
  readonly subnetSize: number;
  /** Fields of the spec that were given. */
  readonly spec: Partial<ClusterSpec>;
}
export interface JoinSwarmRequest {
  readonly listenAddress: string;
  readonly advertiseAddress: string;
  readonly dataPathAddress: string;
  readonly remoteAddresses: readonly string[];
  readonly joinToken: string;
  readonly availability: Availability;
}
/** The outcome of `--force-new-cluster` on this manager: the rows that stay, and the managers that would be none any more. */
export interface RecoveryPreview {
  /** Of the last entry in this manager's log. */
  readonly lastIndex: number;
  /** When a row was last changed, as far as this manager knows. */
  readonly changedAtMs: number;
  /** A majority lives: nothing has to be recovered. */
  readonly hasLeader: boolean;
  readonly counts: Readonly<
    Record<"nodes" | "services" | "networks" | "secrets" | "configs", number>
  >;
  readonly otherManagers: readonly {
    readonly nodeId: string;
    readonly hostname: string;
    readonly address: string;
    /** Something listens there. */
    readonly answers: boolean;
  }[];
}
export interface SwarmBackend {
  /** Answers the id of this node. */
  init(request: InitRequest): Promise<string>;
  join(request: JoinSwarmRequest): Promise<void>;
  leave(force: boolean): Promise<void>;
  /** Refused with docker's "This node is not a swarm manager. …" where it is none. */
  inspect(): Promise<Cluster>;
  update(
    version: number,
    spec: ClusterSpec,
    rotate: {
      readonly workerToken: boolean;
      readonly managerToken: boolean;
      readonly unlockKey: boolean;
    },
    /** A root certificate and its key, as PEM; empty texts where none is given. */
    root: { readonly certificatePem: string; readonly keyPem: string },
  ): Promise<void>;
  /** Answered also by a manager that has lost the others. */
  recoveryPreview(): Promise<RecoveryPreview>;
  /** All rows with the swarm's keys and secrets, in the clear. */
  backup(): Promise<Uint8Array>;
  /** Takes such a backup up on this node, which must be in no swarm. Answers the id of the node. */
  restore(backup: AsyncIterable<Uint8Array>, addresses: AdvertisedAddresses): Promise<string>;
  joinTokens(): Promise<readonly JoinToken[]>;
  createJoinToken(spec: JoinTokenSpec): Promise<JoinToken>;
  removeJoinToken(reference: string): Promise<void>;
  unlockKey(): Promise<string>;
  unlock(key: string): Promise<void>;
}

export interface ManagerStatus {
  readonly nodeId: string;
  readonly leader: boolean;
  readonly reachability: "reachable" | "unreachable" | "unknown";
  readonly address: string;
}
/** The outcome of losing some nodes. */
export interface LossForecast {
  /** False: no manager could lead any more, and every task stays where it is. */
  readonly keepsMajority: boolean;
  /** Tasks of those nodes. */
  readonly tasks: readonly {
    /** `SERVICE.SLOT`. */
    readonly name: string;
    readonly fromNodeId: string;
    /** Null: nowhere. */
    readonly toNodeId: string | null;
    /** From the loss until it runs there. */
    readonly afterMs: number | null;
    /** Why it runs nowhere; empty where it does. */
    readonly reason: string;
    /** Volumes of the lost node that it had; it begins without their content. */
    readonly volumes: readonly string[];
  }[];
}
export interface NodeBackend {
  list(): Promise<readonly Node[]>;
  get(reference: string): Promise<Node>;
  managers(): Promise<readonly ManagerStatus[]>;
  /** How busy nodes are, by id; those that did not say are missing. */
  loads(): Promise<ReadonlyMap<string, NodeLoad>>;
  /** Tries it on a copy of the cluster's state. */
  forecast(lost: readonly string[], signal: AbortSignal): Promise<LossForecast>;
  update(reference: string, version: number, spec: NodeSpec): Promise<void>;
  remove(reference: string, force: boolean): Promise<void>;
}

export interface ServiceCounts {
  readonly running: number;
  readonly desired: number;
  readonly completed: number;
}
/** For `shoal service explain`. */
export interface TaskExplanation {
  readonly taskId: string;
  readonly taskName: string;
  readonly state: string;
  readonly desired: string;
  readonly nodeId: string | null;
  readonly nodeName: string | null;
  /** One sentence: why it is there, or what it waits for. */
  readonly reason: string;
  readonly sinceMs: number;
  readonly nodes: readonly {
    readonly nodeId: string;
    readonly nodeName: string;
    readonly fits: boolean;
    /** Which filter refused, and why; or the rank. */
    readonly filter: string | null;
    readonly reason: string;
  }[];
}
export interface TaskLogLine {
  readonly taskId: string;
  readonly serviceId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  /** RFC 3339 with nanoseconds. */
  readonly time: string;
  /** As written, with its line end. */
  readonly line: Uint8Array;
  /** The tag, labels and variables that the log options select; absent: none. */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}
export interface LogsQuery {
  readonly follow: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /** -1: all. */
  readonly tail: number;
  /** Unix nanoseconds; null: from the start. */
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
export interface ServiceBackend {
  list(): Promise<readonly Service[]>;
  get(reference: string): Promise<Service>;
  /** Per service id. */
  counts(serviceIds: readonly string[]): Promise<ReadonlyMap<string, ServiceCounts>>;
  create(spec: ServiceSpec): Promise<{ readonly id: string; readonly warnings: readonly string[] }>;
  /** `spec` null with rollback: back to the previous one. */
  update(
    reference: string,
    version: number,
    spec: ServiceSpec | null,
    options: {
      readonly rollback: boolean;
      /** The spec whose registry credentials are kept when the new one has none. */
      readonly registryAuthFrom: "spec" | "previous-spec";
    },
  ): Promise<{ readonly warnings: readonly string[] }>;
  remove(reference: string): Promise<void>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  /** Each explanation is computed when it is read. */
  explain(reference: string): Promise<Iterable<TaskExplanation>>;
}
/** Moves that would level the tasks of some services, and those under way. */
export interface RebalanceView {
  readonly moves: readonly {
    readonly taskId: string;
    /** `web.3`. */
    readonly taskName: string;
    /** Names of nodes. */
    readonly from: string;
    readonly to: string;
    readonly reason: string;
  }[];
  /** Tasks that move at present. */
  readonly moving: number;
  /** The managers go on until no move is left. */
  readonly isAsked: boolean;
}
/** Where the tasks of a service would go. */
export interface TrialView {
  readonly nodes: readonly { readonly name: string; readonly tasks: number }[];
  /** Tasks that would wait, by the reason. */
  readonly waiting: readonly { readonly tasks: number; readonly reason: string }[];
}
export interface PlacementBackend {
  /** Places the tasks of a new service, and writes nothing. Throws what creating it would throw. */
  tryService(spec: ServiceSpec): Promise<TrialView>;
  /** Of all services when none is named. */
  rebalancePlan(services: readonly string[]): Promise<RebalanceView>;
  /** Has the managers make these moves, and answers what they are. */
  rebalance(services: readonly string[]): Promise<RebalanceView>;
}
export interface TaskBackend {
  /** With `serviceId`, the tasks of other services may be left out. */
  list(serviceId?: string): Promise<readonly Task[]>;
  /** Those of `tasks` that still are what their service wants, however it was changed since (swarmkit orchestrator.IsTaskDirty). */
  upToDate(tasks: readonly Task[]): Promise<readonly Task[]>;
  get(reference: string): Promise<Task>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
}
/** A network that exists on this node alone: `bridge`, `host`, `none`, and those that users make. */
export interface LocalNetwork {
  readonly id: string;
  readonly name: string;
  readonly driver: string;
  readonly createdAtMs: number;
  /** Null where there are no addresses to give. */
  readonly subnet: { readonly block: string; readonly gateway: string } | null;
  /** Absent: it has IPv4 alone. */
  readonly ipv6?: { readonly subnet: string; readonly gateway: string };
  /** The range that a predefined network allocates addresses from. Absent or null: its whole subnet. */
  readonly addressRange?: string | null;
  /** As its user asked for it. Absent: predefined. */
  readonly asked?: LocalNetworkSpec;
  /** Of a predefined one, as docker tells them. */
  readonly driverOptions?: Readonly<Record<string, string>>;
}
/** One check of `shoal network doctor`. */
export interface NetworkFinding {
  readonly node: string;
  /** Null: it is about one node. */
  readonly peer: string | null;
  readonly check: string;
  /** Null: nothing is wrong. */
  readonly problem: { readonly what: string; readonly advice: string } | null;
}
export interface NetworkBackend {
  /** Default driver options of new bridge networks. */
  readonly defaultBridgeOptions?: Readonly<Record<string, string>>;
  /** Swarm networks: all on a manager; on a worker those that its tasks use. */
  list(): Promise<readonly Network[]>;
  local(): Promise<readonly LocalNetwork[]>;
  get(reference: string): Promise<Network | LocalNetwork>;
  create(
    spec: NetworkSpec | LocalNetworkSpec,
  ): Promise<{ readonly id: string; readonly warning: string }>;
  remove(reference: string): Promise<void>;
  /** Returns the IPv4 addresses that the swarm has allocated on a network. Null on a worker, and for a local network. */
  usedAddresses(networkId: string): Promise<readonly Ipv4[] | null>;
  /** Checks of the ways between all nodes; asked of managers. `reference`: a network of the swarm; null: all. */
  examine(reference: string | null): Promise<readonly NetworkFinding[]>;
}

/** Secrets, or configs: their rows have one shape. */
export interface FileBackend {
  list(): Promise<readonly Secret[]>;
  get(reference: string): Promise<Secret>;
  /** Answers the id. */
  create(spec: SecretSpec): Promise<string>;
  /** Labels alone may change. Empty data and no template driver stand for what is there. */
  update(reference: string, version: number, spec: SecretSpec): Promise<void>;
  remove(reference: string): Promise<void>;
}

export type RemovedImage = { readonly untagged: string } | { readonly deleted: string };
export interface ImageBackend {
  list(): Promise<readonly Image[]>;
  /** With a platform (`linux/arm64`), an image for another one is not found; so in all that follows. */
  get(reference: string, platform?: string | null): Promise<Image>;
  /** docker-archive or OCI layout, a tar of any compression that docker takes. Yields a line for each image: "Loaded image: NAME". Throws on a broken archive; nothing of it stays. */
  load(archive: AsyncIterable<Uint8Array>, platform?: string | null): AsyncIterable<string>;
  /** An archive that every docker loads. Here and in `load`, `platform` may list several, separated by commas. */
  save(references: readonly string[], platform: string | null): AsyncIterable<Uint8Array>;
  /** Newest step first. */
  history(reference: string, platform: string | null): Promise<readonly ImageStep[]>;
  /** A root file system tar. Answers the image id. `changes`: instructions of a Dockerfile that change no file. */
  importRoot(
    archive: AsyncIterable<Uint8Array>,
    options: {
      readonly reference: string | null;
      readonly changes: readonly string[];
      readonly message: string;
      readonly platform: string | null;
    },
  ): Promise<string>;
  tag(reference: string, target: string): Promise<void>;
  remove(
    reference: string,
    options: {
      readonly force: boolean;
      /** Parents without name go, too. */
      readonly prune: boolean;
      readonly platform?: string | null;
    },
  ): Promise<readonly RemovedImage[]>;
  /** Removes the images that fit and that no container and no other image needs. */
  prune(options: {
    readonly danglingOnly: boolean;
    readonly fits: (image: Image) => boolean;
  }): Promise<{ readonly removed: readonly RemovedImage[]; readonly reclaimedBytes: number }>;
  /** By image id. */
  usage(): Promise<ReadonlyMap<string, ImageUsage>>;
}

/** Volumes of this node; they are named in full. */
export interface VolumeBackend {
  list(): Promise<readonly Volume[]>;
  get(name: string): Promise<Volume>;
  /** One of that name that is there already is answered as it is. Without a name it gets one. */
  create(driver: string, spec: VolumeSpec): Promise<Volume>;
  /** Refused while a container has it. With `force`, one that is not there is fine. */
  remove(name: string, force: boolean): Promise<void>;
  /** Removes those of `names` that no container has. */
  prune(
    names: readonly string[],
  ): Promise<{ readonly removed: readonly string[]; readonly bytes: number }>;
  /** Bytes on the disk. */
  bytes(volume: Volume): Promise<number>;
}
