/** The contract of the Engine API with this node's containers. engine/ implements it. */
import type { Duplex } from "node:stream";
import type { Container } from "../model/container.ts";
import type { ContainerRestart, EndpointConfig, HostConfig } from "../model/host-config.ts";
import type { ImageConfig } from "../model/image.ts";
import type { Limits } from "../model/resources.ts";
import type { ContainerSpec, TaskSpec } from "../model/task.ts";
import type { LogsQuery, TaskLogLine } from "./logs.ts";

/** Character cells. */
export interface TerminalSize {
  readonly rows: number;
  readonly columns: number;
}
/** A program's streams: its output comes out, in docker's frames unless it has a terminal; what goes in is its stdin. */
export interface ProgramStream {
  readonly terminal: boolean;
  readonly stream: Duplex;
  /** Call it after the output has ended. If the program has exited, it resolves once the exit is recorded. */
  readonly untilRecorded?: () => Promise<void>;
}
export interface AttachRequest {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
}
export interface ExecRequest extends AttachRequest {
  /** Program and arguments. */
  readonly command: readonly string[];
  readonly terminal: boolean;
  readonly size: TerminalSize | null;
  /** Over the container's. */
  readonly env: readonly string[];
  /** Empty: the container's. */
  readonly workingDir: string;
  /** Empty: the container's. */
  readonly user: string;
  readonly privileged: boolean;
  /** As docker writes them: `ctrl-p,ctrl-q`; empty: those. */
  readonly detachKeys: string;
}
export interface Exec {
  readonly id: string;
  readonly containerId: string;
  readonly request: ExecRequest;
  readonly state: "created" | "running" | "exited";
  readonly pid: number;
  /** Null until it has ended. */
  readonly exitCode: number | null;
  /** The program never ran. */
  readonly startFailed?: true;
}

/** A container as `docker run` and `docker create` ask for it. */
export interface CreateRequest {
  /** Empty: a random one. */
  readonly name: string;
  /** `OS/ARCHITECTURE`; null: the node's. */
  readonly platform: string | null;
  readonly spec: ContainerSpec;
  readonly limits: Limits;
  /** Null: the daemon's default. */
  readonly logDriver: TaskSpec["logDriver"];
  /** Its endpoints name networks as the user does: `networkId` is empty until the network is found. */
  readonly host: HostConfig;
}
export interface NetworkName {
  readonly id: string;
  readonly name: string;
}
/** References are an id, a unique id prefix or a name. */
export interface ContainerBackend {
  list(): Promise<readonly Container[]>;
  get(reference: string): Promise<Container>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  /** `ps` of its processes: docker's titles and rows. */
  top(
    reference: string,
    psArguments: string,
  ): Promise<{
    readonly titles: readonly string[];
    readonly processes: readonly (readonly string[])[];
  }>;
  readonly execs: ExecBackend;
  readonly control: ContainerControl;
  readonly files: ContainerFiles;
  /** Makes an image of it; answers the image's id. */
  commit(reference: string, request: CommitRequest): Promise<string>;
}

export interface CommitRequest {
  /** Name of the image; null: none. */
  readonly reference: string | null;
  readonly comment: string;
  readonly author: string;
  /** True: it is held while its files are read. */
  readonly pause: boolean;
  /** Instructions of a Dockerfile that change no file. */
  readonly changes: readonly string[];
  /** Over the container's own; null: nothing. */
  readonly config: ImageConfig | null;
}

export interface PathStatus {
  readonly name: string;
  readonly size: number;
  /** As stat(2) has it. */
  readonly mode: number;
  readonly modifiedMs: number;
  /** Of a symbolic link. */
  readonly linkTarget: string;
}
export interface CopiedFile {
  readonly status: PathStatus;
  /** A tar in which the last part of the path is the name. */
  readonly archive: AsyncIterable<Uint8Array>;
  /** Call it in any case, read or not. */
  close(): Promise<void>;
}
export interface FileChange {
  readonly path: string;
  readonly kind: "modified" | "added" | "deleted";
}
export interface ExtractOptions {
  /** Gives the files to the container's user, if it has one, instead of the owners in the archive. */
  readonly ownedByUser: boolean;
  /** Allows a file to replace an empty directory, and a directory to replace a file. */
  readonly replacesOtherTypes: boolean;
}
/** Files of a container, whether it runs or not. A link at the end of a path is not followed. */
export interface ContainerFiles {
  status(reference: string, path: string): Promise<PathStatus>;
  read(reference: string, path: string): Promise<CopiedFile>;
  /** Unpacks a tar in the directory `path`. */
  write(
    reference: string,
    path: string,
    archive: AsyncIterable<Uint8Array>,
    options: ExtractOptions,
  ): Promise<void>;
  /** The whole root as a tar. */
  export(reference: string): Promise<AsyncIterable<Uint8Array>>;
  /** Bytes that it has written, and those of its whole root. */
  sizes(reference: string): Promise<{ readonly written: number; readonly root: number }>;
  /** Changes compared with its image. */
  changes(reference: string): Promise<readonly FileChange[]>;
}

export interface StopRequest {
  /** Null: the container's own. */
  readonly signal: string | null;
  /** How long it may take before it is killed. Null: the container's own; below 0: as long as it takes. */
  readonly timeoutSeconds: number | null;
}
export interface ContainerEnd {
  readonly exitCode: number;
  /** Why it could not run; empty otherwise. */
  readonly error: string;
}
/** Resource limits and restart policy of a container; null stays as it is. Sizes in bytes, times in microseconds. */
export interface ResourceChange {
  readonly memoryBytes: number | null;
  readonly memoryReservationBytes: number | null;
  /** Memory and swap together; -1: no limit. */
  readonly memorySwapBytes: number | null;
  readonly nanoCpus: number | null;
  readonly cpuShares: number | null;
  readonly cpuQuota: number | null;
  readonly cpuPeriod: number | null;
  readonly cpus: string | null;
  /** -1: no limit. */
  readonly pids: number | null;
  /** As `cpus`, for memory. Absent, as all below: as it is. */
  readonly memoryNodes?: string | null;
  readonly cpuRealtimePeriod?: number | null;
  readonly cpuRealtimeRuntime?: number | null;
  /** 10 to 1000. */
  readonly blockWeight?: number | null;
  readonly restart?: ContainerRestart | null;
}
/** Resource usage of a container; counters count from its start. */
export interface ContainerUsage {
  readonly readAtMs: number;
  readonly cpu: {
    readonly totalNs: number;
    readonly userNs: number;
    readonly systemNs: number;
    readonly throttledNs: number;
    readonly periods: number;
    readonly throttledPeriods: number;
  };
  /** Time of all processors of the machine together. */
  readonly systemCpuNs: number;
  readonly onlineCpus: number;
  readonly memory: {
    readonly usageBytes: number;
    readonly inactiveFileBytes: number;
    readonly limitBytes: number;
    /** The kernel's `memory.stat`. Absent: unknown. */
    readonly details?: Readonly<Record<string, number>>;
  };
  readonly pids: { readonly current: number; readonly limit: number | null };
  readonly block: {
    readonly readBytes: number;
    readonly writeBytes: number;
    readonly reads: number;
    readonly writes: number;
  };
  readonly networks: readonly {
    readonly name: string;
    readonly rxBytes: number;
    readonly rxPackets: number;
    readonly rxErrors: number;
    readonly rxDropped: number;
    readonly txBytes: number;
    readonly txPackets: number;
    readonly txErrors: number;
    readonly txDropped: number;
  }[];
}
/** Operations of users on a container. One that was done already is no error: the result is false. */
export interface ContainerControl {
  /** Makes a container that has not started. Throws ShoalError in docker's words; then nothing is left of it. */
  create(
    request: CreateRequest,
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }>;
  /** Connects the container to one more network, at once when it runs. `endpoint.networkId` is known. */
  connect(reference: string, endpoint: EndpointConfig): Promise<void>;
  /** With `force`, a container that is not there is fine. */
  disconnect(reference: string, network: NetworkName, force: boolean): Promise<void>;
  start(reference: string): Promise<boolean>;
  stop(reference: string, how: StopRequest): Promise<boolean>;
  /** A task's container is stopped, and its service starts the next one. */
  restart(reference: string, how: StopRequest): Promise<void>;
  /** Empty: SIGKILL. */
  kill(reference: string, signal: string): Promise<void>;
  pause(reference: string): Promise<void>;
  unpause(reference: string): Promise<void>;
  wait(
    reference: string,
    condition: "not-running" | "next-exit" | "removed",
    signal: AbortSignal,
  ): Promise<ContainerEnd>;
  rename(reference: string, name: string): Promise<void>;
  /** Answers docker's warnings of what this machine cannot limit. */
  update(reference: string, change: ResourceChange): Promise<readonly string[]>;
  remove(
    reference: string,
    options: { readonly force: boolean; readonly volumes: boolean },
  ): Promise<void>;
  /** Takes away a `--link` of the default network; `path` is CONTAINER/ALIAS. */
  unlink(path: string): Promise<void>;
  /** Null: it does not run. */
  usage(reference: string): Promise<ContainerUsage | null>;
  attach(reference: string, request: AttachRequest): Promise<ProgramStream>;
  /** Its client has gone by its detach keys. */
  detached(reference: string): void;
  resize(reference: string, size: TerminalSize): Promise<void>;
}
export interface ExecBackend {
  /** Prepares a further program in a running container; answers its id. */
  create(reference: string, request: ExecRequest): Promise<string>;
  get(id: string): Promise<Exec>;
  /** Ids of those of a container that have not ended. */
  activeIds(containerId: string): readonly string[];
  /** Null: detached, nobody hears it. */
  start(
    id: string,
    attached: { readonly size: TerminalSize | null } | null,
  ): Promise<ProgramStream | null>;
  /** Its client has gone by its detach keys, and it runs on. */
  detached(id: string): void;
  resize(id: string, size: TerminalSize): Promise<void>;
}
