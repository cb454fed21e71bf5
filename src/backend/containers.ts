/** The backend interface for this node's containers. It is implemented in src/engine. */

import type { Duplex, Readable, Writable } from "node:stream";
import type { Container } from "../model/container.ts";
import type { ContainerRestart, EndpointConfig, HostConfig } from "../model/host-config.ts";
import type { ImageConfig } from "../model/image.ts";
import type { Limits } from "../model/resources.ts";
import type { ContainerSpec, TaskSpec } from "../model/task.ts";
import type { UserNamespaceRequest } from "../model/user-namespace.ts";
import type { LogsQuery, TaskLogLine } from "./logs.ts";

/** A terminal size, in character cells. */
export interface TerminalSize {
  readonly rows: number;
  readonly columns: number;
}
/**
 * The standard streams of a process. Writes to `stream` go to stdin. Reads return the output, which
 * is in Docker's frames unless the process has a terminal.
 */
export interface ProcessStream {
  readonly terminal: boolean;
  readonly stream: Duplex;
  /**
   * Call this after the output has ended. If the process has exited, it resolves once the exit is
   * recorded.
   */
  readonly waitUntilExitRecorded?: () => Promise<void>;
}
/** A stream that passes all bytes unchanged to and from `wrapped`, and completes a write only after it. */
export interface WrappedStream {
  readonly wrapped?: Duplex | null;
}
/**
 * Lets a copy from `source` to `target` continue outside the event loop if it is large and both are
 * plain sockets. The caller must already write each chunk to `target` unchanged. After
 * `onTargetClosed`, some bytes of the source have been dropped.
 */
export type OffloadCopy = (source: Readable, target: Writable, onTargetClosed: () => void) => void;
export interface AttachRequest {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
}
export interface ExecRequest extends AttachRequest {
  /** The executable and its arguments. */
  readonly command: readonly string[];
  readonly terminal: boolean;
  readonly size: TerminalSize | null;
  /** Variables that are added to or override the container's environment. */
  readonly env: readonly string[];
  /** If empty, the container's setting is used. */
  readonly workingDir: string;
  /** If empty, the container's setting is used. */
  readonly user: string;
  readonly privileged: boolean;
  /** The detach sequence in Docker's syntax. If empty, the default is `ctrl-p,ctrl-q`. */
  readonly detachKeys: string;
}
export interface Exec {
  readonly id: string;
  readonly containerId: string;
  readonly request: ExecRequest;
  readonly state: "created" | "running" | "exited";
  readonly pid: number;
  /** Null until the process has exited. */
  readonly exitCode: number | null;
  /** Set if the process could not be started. */
  readonly startFailed?: true;
}

/** A request to create a container, from `docker run` or `docker create`. */
export interface CreateRequest {
  /** If empty, a random name is generated. */
  readonly name: string;
  /** The platform as `OS/ARCHITECTURE`, or null for the node's platform. */
  readonly platform: string | null;
  readonly spec: ContainerSpec;
  readonly limits: Limits;
  /** Null selects the daemon's default log driver. */
  readonly logDriver: TaskSpec["logDriver"];
  /**
   * The endpoints refer to networks as the user specified them. `networkId` is empty until the
   * network is resolved.
   */
  readonly host: HostConfig;
  /** Overrides `host.usernsMode`. The API has no such field. */
  readonly userNamespace?: UserNamespaceRequest;
}
export interface NetworkName {
  readonly id: string;
  readonly name: string;
}
/** A reference is a container ID, a unique ID prefix or a name. */
export interface ContainerBackend {
  list(): Promise<readonly Container[]>;
  get(reference: string): Promise<Container>;
  logs(reference: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  /** Returns the `ps` output for the container's processes, as column titles and rows. */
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
  /** Creates an image from the container and returns the image ID. */
  commit(reference: string, request: CommitRequest): Promise<string>;
}

export interface CommitRequest {
  /** The name of the new image, or null to leave it untagged. */
  readonly reference: string | null;
  readonly comment: string;
  readonly author: string;
  /** Whether to pause the container while its files are read. */
  readonly pause: boolean;
  /** Dockerfile instructions that change only the image configuration. */
  readonly changes: readonly string[];
  /** Overrides for the container's configuration, or null. */
  readonly config: ImageConfig | null;
}

export interface PathStatus {
  readonly name: string;
  readonly size: number;
  /** The stat(2) mode. */
  readonly mode: number;
  readonly modifiedMs: number;
  /** The target, if the path is a symlink. */
  readonly linkTarget: string;
}
export interface CopiedFile {
  readonly status: PathStatus;
  /** A tar archive whose top-level entry is named after the last component of the path. */
  readonly archive: AsyncIterable<Uint8Array>;
  /** Must always be called, even if the archive was not read. */
  close(): Promise<void>;
}
export interface FileChange {
  readonly path: string;
  readonly kind: "modified" | "added" | "deleted";
}
export interface ExtractOptions {
  /**
   * Makes the container's user, if it has one, the owner of the files instead of the owners in the
   * archive.
   */
  readonly ownedByUser: boolean;
  /** Allows a file to replace an empty directory, and a directory to replace a file. */
  readonly replacesOtherTypes: boolean;
}
/**
 * Access to the files of a running or stopped container. A symlink in the last path component is
 * not followed.
 */
export interface ContainerFiles {
  status(reference: string, path: string): Promise<PathStatus>;
  read(reference: string, path: string): Promise<CopiedFile>;
  /** Extracts a tar archive into the directory `path`. */
  write(
    reference: string,
    path: string,
    archive: AsyncIterable<Uint8Array>,
    options: ExtractOptions,
  ): Promise<void>;
  /** Returns the entire root filesystem as a tar archive. */
  export(reference: string): Promise<AsyncIterable<Uint8Array>>;
  /** Returns the size of the log with its rotated files, in bytes. */
  logBytes(container: Container): Promise<number>;
  /** Returns the sizes of the writable layer and of the entire root filesystem, in bytes. */
  sizes(
    reference: string,
  ): Promise<{ readonly writableLayerBytes: number; readonly rootFilesystemBytes: number }>;
  /** Lists the files that differ from the container's image. */
  changes(reference: string): Promise<readonly FileChange[]>;
}

export interface StopRequest {
  /** Null selects the container's stop signal. */
  readonly signal: string | null;
  /**
   * How long to wait before the container is killed. Null selects the container's stop timeout, and
   * a negative value waits indefinitely.
   */
  readonly timeoutSeconds: number | null;
}
export interface ContainerExitResult {
  readonly exitCode: number;
  /** The reason why the container could not run, or "". */
  readonly error: string;
}
/**
 * An update to a container's resource limits and restart policy. Null and absent fields are left
 * unchanged. Sizes are in bytes and times in microseconds.
 */
export interface ResourceChange {
  readonly memoryBytes: number | null;
  readonly memoryReservationBytes: number | null;
  /** The limit for memory plus swap, or -1 for unlimited. */
  readonly memorySwapBytes: number | null;
  readonly nanoCpus: number | null;
  readonly cpuShares: number | null;
  readonly cpuQuota: number | null;
  readonly cpuPeriod: number | null;
  readonly cpus: string | null;
  /** The maximum number of processes, or -1 for unlimited. */
  readonly pids: number | null;
  /** The allowed NUMA memory nodes, in the same list format as `cpus`. */
  readonly memoryNodes?: string | null;
  readonly cpuRealtimePeriod?: number | null;
  readonly cpuRealtimeRuntime?: number | null;
  /** The block I/O weight, from 10 to 1000. */
  readonly blockWeight?: number | null;
  readonly restart?: ContainerRestart | null;
}
/** The resource usage of a container. Counters are cumulative since the container started. */
export interface ContainerUsage {
  readonly readAtMs: number;
  readonly cpu: {
    readonly totalNs: number;
    /** Only cgroup v1 reports the time of each CPU. */
    readonly perCpuNs?: readonly number[];
    readonly userNs: number;
    readonly systemNs: number;
    readonly throttledNs: number;
    readonly periods: number;
    readonly throttledPeriods: number;
  };
  /** The total CPU time of the host, summed over all CPUs. */
  readonly systemCpuNs: number;
  readonly onlineCpus: number;
  readonly memory: {
    readonly usageBytes: number;
    readonly inactiveFileBytes: number;
    readonly limitBytes: number;
    /** The contents of the cgroup's `memory.stat`, if available. */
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
/**
 * The user operations on a container. `start` and `stop` return false if the container is already
 * in the requested state.
 */
export interface ContainerControl {
  /**
   * Creates a container without starting it. On failure, it throws ShoalError with Docker's message
   * and leaves nothing behind.
   */
  create(
    request: CreateRequest,
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }>;
  /**
   * Connects the container to an additional network. If the container is running, this takes effect
   * immediately.
   */
  connect(reference: string, endpoint: EndpointConfig): Promise<void>;
  /**
   * Disconnects the container from a network. With `force`, a missing container is not an error.
   */
  disconnect(reference: string, network: NetworkName, force: boolean): Promise<void>;
  start(reference: string): Promise<boolean>;
  stop(reference: string, request: StopRequest): Promise<boolean>;
  /**
   * Restarts a container. The container of a task is only stopped, and its service starts a
   * replacement.
   */
  restart(reference: string, request: StopRequest): Promise<void>;
  /** Sends a signal to the container. An empty `signal` means SIGKILL. */
  kill(reference: string, signal: string): Promise<void>;
  pause(reference: string): Promise<void>;
  unpause(reference: string): Promise<void>;
  wait(
    reference: string,
    condition: "not-running" | "next-exit" | "removed",
    signal: AbortSignal,
  ): Promise<ContainerExitResult>;
  rename(reference: string, name: string): Promise<void>;
  /**
   * Applies the change, and returns Docker's warnings for limits that this host does not support.
   */
  update(reference: string, change: ResourceChange): Promise<readonly string[]>;
  remove(
    reference: string,
    options: { readonly force: boolean; readonly volumes: boolean },
  ): Promise<void>;
  /** Removes a `--link` on the default network. `path` is CONTAINER/ALIAS. */
  unlink(path: string): Promise<void>;
  /** Returns null if the container is not running. */
  usage(reference: string): Promise<ContainerUsage | null>;
  attach(reference: string, request: AttachRequest): Promise<ProcessStream>;
  /** Reports that a client detached from the container with the detach keys. */
  publishDetach(reference: string): void;
  resize(reference: string, size: TerminalSize): Promise<void>;
}
export interface ExecClient {
  readonly size: TerminalSize | null;
  /** Whether the process and its children are ended when the client disconnects. */
  readonly endsWithClient?: boolean;
}
export interface ExecBackend {
  /** Creates an exec in a running container and returns its ID. */
  create(reference: string, request: ExecRequest): Promise<string>;
  get(id: string): Promise<Exec>;
  /** Returns the IDs of the container's execs that have not exited. */
  activeIds(containerId: string): readonly string[];
  /** Starts an exec. If `attached` is null, it runs detached and the result is null. */
  start(id: string, attached: ExecClient | null): Promise<ProcessStream | null>;
  /** Reports that the client detached with the detach keys. The process keeps running. */
  publishDetach(id: string): void;
  resize(id: string, size: TerminalSize): Promise<void>;
}
