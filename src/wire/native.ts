/**
 * The protocol between shoald and the core (`shoal-core serve`), over a Unix stream socket. Each
 * frame is a big-endian u32 length followed by UTF-8 JSON. Required fields are always present, and
 * null means no value. The Rust side is native/crates/protocol, and both sides are tested against
 * native/testdata.
 */

import type { LogForward } from "../model/log-forwarding.ts";
import type { OciRuntime } from "../model/runtimes.ts";
import type { NativeFirewallCall, NativeFirewallResults } from "./native-firewall.ts";
import type { NativeMeshCall, NativeMeshResults } from "./native-mesh.ts";
import type {
  NativeEncryption,
  NativeExternalBridge,
  NativeHostBridge,
  NativePort,
  NativeSandbox,
  NetworkOp,
} from "./native-network.ts";
import type { PolicyOp } from "./native-policy.ts";
import type { OciProcess, OciSpec } from "./oci.ts";
import type { HeldClient, NativeSleepCall, NativeSleepResults } from "./sleep.ts";

export type * from "./native-network.ts";

export const nativeVersion = 1;
/** The maximum frame size that either side accepts. */
export const nativeFrameBytesMax: number = 16 * 1024 * 1024;

/**
 * A container's root file system. The core mounts it as an overlayfs in the container's mount
 * namespace.
 */
export interface NativeRootfs {
  /** The unpacked layer directories, starting with the base layer. */
  readonly layers: readonly string[];
  /** The directory for `upper` and `work`. The core creates it, and `delete` removes it. */
  readonly directory: string;
  /**
   * If true, `upper` is persistent. It may already exist, `delete` keeps it, and writes to it
   * survive a host crash.
   */
  readonly keep?: boolean;
  /** The SELinux label of all files in the overlay. */
  readonly mountLabel?: string;
  /** The overlays that hold sources of idmapped mounts, each with its layers, lowest first. */
  readonly imageMounts?: readonly {
    readonly directory: string;
    readonly layers: readonly string[];
  }[];
}
export interface NativeLog {
  /**
   * The log file in Docker's json-file format, with one {"log","stream","time"} object per line.
   */
  readonly path: string;
  readonly maxSizeBytes: number | null;
  readonly maxFiles: number;
  /**
   * What happens when the buffer is full: the container blocks, or records are dropped and counted.
   */
  readonly mode: "blocking" | "non-blocking";
  /** The size of the buffer between the container and the disk in non-blocking mode. */
  readonly maxBufferBytes: number;
  /** Whether rotated files are compressed to `PATH.N.gz`. */
  readonly compress: boolean;
  /** Written into every record as `attrs`. */
  readonly attributes?: Readonly<Record<string, string>>;
  /** Records are also sent to the systemd journal at this socket, with these fields. */
  readonly journal?: { readonly socket: string; readonly fields: Readonly<Record<string, string>> };
  /** Each file is also linked into this directory, as `SEQUENCE.log`. Earlier cores ignore it. */
  readonly archiveDirectory?: string;
}
/** The size of a terminal, in characters. */
export interface NativeConsoleSize {
  readonly rows: number;
  readonly columns: number;
}
/** The seccomp profile: Docker's default, none, or a custom profile in Docker's JSON format. */
export type NativeSeccomp = "default" | "unconfined" | { readonly profile: string };
/** A health check, as in Docker. A value of 0 selects Docker's default. */
export interface NativeHealthcheck {
  /** `["CMD", ARG...]`, `["CMD-SHELL", COMMAND]` or `["NONE"]`. */
  readonly test: readonly string[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly startPeriodMs: number;
  readonly startIntervalMs: number;
  readonly retries: number;
}
export interface NativeHealth {
  readonly status: "starting" | "healthy" | "unhealthy";
  /** The number of consecutive failures. */
  readonly failingStreak: number;
  /** The last 5 results, oldest first. */
  readonly results: readonly {
    readonly startedAtMs: number;
    readonly endedAtMs: number;
    /** -1 if the check timed out or could not be started. */
    readonly exitCode: number;
    /** Up to 4096 bytes of combined stdout and stderr. */
    readonly output: string;
  }[];
}

export type NativeContainerStatus = "created" | "running" | "paused" | "stopped";
export interface NativeContainer {
  readonly containerId: string;
  readonly status: NativeContainerStatus;
  /**
   * The PID of the container's init process in the core's PID namespace, or 0 if it has stopped.
   */
  readonly pid: number;
  readonly createdAtMs: number;
  readonly startedAtMs: number | null;
  readonly exit: NativeExit | null;
  /** Null if the container has no health check. */
  readonly health: NativeHealth | null;
}
export interface NativeExit {
  /** From 0 to 255. It is 128 plus the signal number if a signal killed the process. */
  readonly exitCode: number;
  /** False if the monitor died before it could record the exit code. */
  readonly exitCodeKnown: boolean;
  readonly signal: string | null;
  readonly oomKilled: boolean;
  /** After an OOM kill, whether the container had reached its own limit. Absent if that is unknown. */
  readonly atMemoryLimit?: boolean;
  readonly finishedAtMs: number;
  /** True if the monitor stopped the container because its lease was not renewed. */
  readonly leaseExpired?: true;
}

/**
 * An exec process in a container. If any stream is attached, the connection carries that stream
 * (NativeClient.stream).
 */
export interface NativeExec {
  readonly containerId: string;
  /** An ID that the caller chooses. It must be unique within the container. */
  readonly execId: string;
  readonly process: OciProcess;
  readonly consoleSize: NativeConsoleSize | null;
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /** Whether the process and its children are ended when the connection closes. */
  readonly endsWithClient?: boolean;
}
export interface NativeExecState {
  readonly execId: string;
  /** The PID in the core's PID namespace, or 0 if the process has exited. */
  readonly pid: number;
  readonly startedAtMs: number;
  /** Null while the process is running. */
  readonly exit: NativeExecExit | null;
}
/** A container's resource usage. Counters are cumulative since the container started. */
export interface NativeStats {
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
  /** The total time of all host CPUs, including idle time. */
  readonly systemCpuNs: number;
  readonly onlineCpus: number;
  /** Docker reports `usageBytes` minus `inactiveFileBytes` as the used memory. */
  readonly memory: {
    readonly usageBytes: number;
    readonly inactiveFileBytes: number;
    readonly limitBytes: number;
    /**
     * The contents of `memory.stat`, whose keys depend on the cgroup version. An older core does
     * not report it.
     */
    readonly details?: Readonly<Record<string, number>>;
  };
  readonly pids: { readonly current: number; readonly limit: number | null };
  readonly block: {
    readonly readBytes: number;
    readonly writeBytes: number;
    readonly reads: number;
    readonly writes: number;
  };
  /** The interfaces in the container's network namespace, excluding `lo`. */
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
export interface NativeExecExit {
  /** From 0 to 255. It is 128 plus the signal number if a signal killed the process. */
  readonly exitCode: number;
  readonly signal: string | null;
  readonly finishedAtMs: number;
}

/** The DNS records of one network. */
export interface ResolverZone {
  readonly networkId: string;
  /** The network's name, which is used to resolve NAME.NETWORK. */
  readonly networkName: string;
  /** The IPv4 and IPv6 addresses of each lower-case name. */
  readonly records: readonly {
    readonly name: string;
    readonly addresses: readonly string[];
    readonly ttlSeconds: number;
  }[];
}
/** A container that queries the resolver at 127.0.0.11:53 in its network namespace. */
export interface ResolverClient {
  readonly containerId: string;
  /** The container's networks, in search order. */
  readonly networkIds: readonly string[];
  /**
   * The upstream servers for external names, as `a.b.c.d` or `a.b.c.d:port`. If the list is empty,
   * such queries are refused.
   */
  readonly upstreams: readonly string[];
  /**
   * If true, upstream queries are sent from the container's namespace, so that they can reach
   * servers on its networks. Otherwise they are sent from the host.
   */
  readonly inside: boolean;
}

/** The compression of an archive that the core writes. */
export type NativeCompression = "none" | "gzip";
export interface NativeUnpacked {
  /**
   * The digest of the archive as received. This and `diffId` are empty if the files were merged
   * into an existing directory.
   */
  readonly digest: string;
  /** The digest of the uncompressed tar. `bytes` is its size. */
  readonly diffId: string;
  readonly bytes: number;
  readonly files: number;
  /** The sum of the sizes of the regular files. An older core does not report it. */
  readonly fileBytes?: number;
}
export interface NativePacked extends NativeUnpacked {
  /** The size of the archive as written. */
  readonly size: number;
}
/** The parameters for creating a container. */
export interface NativeCreate {
  readonly containerId: string;
  readonly spec: OciSpec;
  readonly rootfs: NativeRootfs;
  readonly log: NativeLog | null;
  /** The receiver of the log lines. Earlier releases ignore this field. */
  readonly logForward?: LogForward;
  /**
   * With `closed`, stdin is /dev/null. With `open`, it stays open when clients detach. With `once`,
   * it is closed when the first attached client's input ends.
   */
  readonly stdin: "closed" | "open" | "once";
  /** The initial terminal size, if `spec.process.terminal` is set. */
  readonly consoleSize: NativeConsoleSize | null;
  readonly seccomp: NativeSeccomp;
  readonly health: NativeHealthcheck | null;
  /**
   * A file with NUL-terminated `NAME=value` entries for the process and its health checks. The core
   * stores this request on disk, but not the file's content. Earlier releases ignore this field.
   */
  readonly envFile?: string;
  /** The runtime to use instead of the built-in one. A core without `features` ignores this field. */
  readonly runtime?: OciRuntime & { readonly allowsSandbox: boolean };
}

export type NativeRequest = {
  readonly id: number;
} /** `hello` is the first frame of a connection, which receives events from then on. */ & (
  | { readonly call: "hello"; readonly version: number }
  /**
   * Sets up the namespaces, cgroup and root file system, and pauses init before its exec. The ID is
   * in use until `delete`.
   */
  | ({ readonly call: "create" } & NativeCreate)
  /**
   * Creates and starts a container that needs no network setup in between. A failure leaves nothing
   * behind, but an exit event may have been sent.
   */
  | ({ readonly call: "run" } & NativeCreate)
  | { readonly call: "start"; readonly containerId: string }
  /** With `all`, the signal goes to every process in the container instead of only init. */
  | {
      readonly call: "kill";
      readonly containerId: string;
      readonly signal: string;
      readonly all: boolean;
    }
  /**
   * Deletes the container and its exit record, which acknowledges the exit. With `force`, the
   * container is killed first.
   */
  | { readonly call: "delete"; readonly containerId: string; readonly force: boolean }
  | { readonly call: "state"; readonly containerId: string }
  | { readonly call: "list" }
  | { readonly call: "pids"; readonly containerId: string }
  | { readonly call: "directory-size"; readonly path: string }
  /**
   * A detached exec uses a connection that sent `hello`. An exec with streams must be the only
   * request on its connection.
   */
  | ({ readonly call: "exec" } & NativeExec)
  | { readonly call: "execs"; readonly containerId: string }
  /**
   * This must be the only request on its connection. The connection then carries stdin, and output
   * with Docker's 8-byte frame headers (or raw output for a terminal).
   */
  | {
      readonly call: "attach";
      readonly containerId: string;
      readonly stdin: boolean;
      readonly stdout: boolean;
      readonly stderr: boolean;
    }
  /** Resizes the terminal of an exec process, or the container's terminal if `execId` is null. */
  | {
      readonly call: "resize";
      readonly containerId: string;
      readonly execId: string | null;
      readonly rows: number;
      readonly columns: number;
    }
  /**
   * With `resumeAfterMs`, the monitor resumes the container after that time. A core without
   * `boot-time` ignores the field.
   */
  | { readonly call: "pause"; readonly containerId: string; readonly resumeAfterMs?: number }
  /**
   * Sets or extends a lease. The monitor kills the container at `deadlineMs` on CLOCK_BOOTTIME, and
   * sends `stopSignal` `graceMs` earlier. An older core or monitor rejects the call.
   */
  | {
      readonly call: "lease";
      readonly containerId: string;
      readonly deadlineMs: number;
      readonly graceMs: number;
      readonly stopSignal: string;
    }
  /** Reads CLOCK_BOOTTIME. An older core rejects the call. */
  | { readonly call: "boot-time" }
  /** Lists what the core supports. An older core rejects the call. */
  | { readonly call: "features" }
  | { readonly call: "resume"; readonly containerId: string }
  /** Updates resource limits. Null fields are left unchanged. */
  | {
      readonly call: "update";
      readonly containerId: string;
      readonly resources: OciSpec["linux"]["resources"];
    }
  | { readonly call: "stats"; readonly containerId: string }
  /** Applies the operations in order. It continues after a failure and reports each result. */
  | { readonly call: "network"; readonly ops: readonly (NetworkOp | PolicyOp)[] }
  | { readonly call: "network-dump" }
  /** Probes the kernel's features again on every call. */
  | { readonly call: "network-features" }
  | NativeFirewallCall
  | NativeMeshCall
  | NativeSleepCall
  /** Sends pings from a sandbox, or from the host if `sandbox` is null. */
  | {
      readonly call: "network-probe";
      readonly sandbox: string | null;
      /** `bytes` is the size of the whole IP packet. */
      readonly targets: readonly { readonly address: string; readonly bytes: number }[];
      /** The total timeout for all targets. */
      readonly timeoutMs: number;
    }
  /**
   * Upserts and then removes zones and clients. The state is saved to disk, so that a restarted
   * core can answer immediately.
   */
  | {
      readonly call: "resolver";
      readonly zones: readonly ResolverZone[];
      readonly clients: readonly ResolverClient[];
      readonly removeZones: readonly string[];
      readonly removeClients: readonly string[];
    }
  /**
   * Atomically unpacks a layer into `destination`, which must not exist. The format (tar, gzip or
   * zstd) is detected, and the SHA-256 digests of the archive and the tar are verified. If
   * `archive` is null, this must be the only request on its connection, which then carries the
   * archive and finally a frame with the result.
   */
  | {
      readonly call: "unpack";
      readonly archive: string | null;
      readonly digest: string | null;
      readonly diffId: string | null;
      /** The digest that the daemon computed of `archive`. A plain tar is then not hashed again. */
      readonly knownDigest?: string;
      readonly destination: string;
      /** How device nodes in the layer are handled. */
      readonly devices: "refuse" | "skip" | "make";
      /** An existing directory under `destination`, into which the entries are merged. */
      readonly into?: string;
      /** Unpacks into the root of the process with this PID, as root of its user namespace. */
      readonly asRootOf?: number;
      /** Applies only together with `into`. */
      readonly merge?: {
        /** Replaces the owners in the archive. */
        readonly owner: { readonly uid: number; readonly gid: number } | null;
        /** Allows a file to replace an empty directory, and a directory to replace a file. */
        readonly replacesOtherTypes: boolean;
        /** Treats an entry `../a` as `a`. An older core rejects this option. */
        readonly confinesPaths?: boolean;
        /** The highest IDs of the user namespace. Root replaces an owner or a group above them. */
        readonly lastIds?: { readonly uid: number; readonly gid: number };
      };
    }
  /**
   * Streams an upper directory as a layer. This must be the only request on its connection, which
   * then carries chunks with u32 length prefixes, a zero length, and a frame with the result.
   */
  | {
      readonly call: "diff";
      readonly upper: string;
      readonly compression: NativeCompression;
      /** Omits the entry `./`, as Docker does. An older core always writes it. */
      readonly omitsRoot?: boolean;
    }
  /**
   * Streams the merged tree of the layers (base layer first) and an upper directory, in the same
   * format as `diff`.
   */
  | {
      readonly call: "export";
      /** Reads the root of the process with this PID, as root of its user namespace. */
      readonly asRootOf?: number;
      readonly layers: readonly string[];
      readonly upper: string | null;
      readonly compression: NativeCompression;
      /** Omits the entry `./`, as Docker does. An older core always writes it. */
      readonly omitsRoot?: boolean;
      /**
       * Exports only `path` from the single layer, which may be a running container's root. The top
       * entry is called `name`. If `name` is empty, only the directory's contents are exported.
       */
      readonly part?: {
        readonly path: string;
        readonly name: string;
        /** Directories, relative to `path`, whose contents are left out. */
        readonly unread?: readonly string[];
      };
    }
  | { readonly call: "shutdown" }
);
export type NativeCall = NativeRequest["call"];

/**
 * The result of each call. Calls that stream an archive reply with `{}` before the archive and with
 * this result after it.
 */
export interface NativeResults
  extends NativeFirewallResults,
    NativeMeshResults,
    NativeSleepResults {
  readonly hello: {
    readonly version: number;
    readonly pid: number;
    /** The binary's name and version, such as `shoal-core 0.1.0`. */
    readonly binary: string;
    readonly cgroup: "v1" | "hybrid" | "v2";
  };
  readonly create: { readonly pid: number; readonly sandboxed?: true };
  readonly run: { readonly pid: number; readonly startedAtMs: number };
  readonly start: Record<string, never>;
  readonly kill: Record<string, never>;
  readonly delete: Record<string, never>;
  readonly state: NativeContainer;
  readonly list: { readonly containers: readonly NativeContainer[] };
  readonly pids: { readonly pids: readonly number[] };
  readonly "directory-size": { readonly bytes: number };
  readonly exec: { readonly pid: number };
  readonly execs: { readonly execs: readonly NativeExecState[] };
  readonly attach: { readonly terminal: boolean };
  readonly resize: Record<string, never>;
  readonly pause: Record<string, never>;
  readonly resume: Record<string, never>;
  readonly lease: Record<string, never>;
  readonly features: {
    readonly runtimes: true;
    readonly hooks: true;
    readonly userNamespaces?: true;
  };
  readonly "boot-time": { readonly nowMs: number };
  readonly update: Record<string, never>;
  readonly stats: NativeStats;
  /** One result per operation, in order. Null means success. */
  readonly network: { readonly failures: readonly (NativeFailure | null)[] };
  readonly "network-dump": {
    readonly sandboxes: readonly NativeSandbox[];
    readonly bridges: readonly NativeHostBridge[];
    readonly externalBridges?: readonly NativeExternalBridge[];
    readonly ports: readonly NativePort[];
    /**
     * Absent if nothing is encrypted. Its remotes and secrets are empty if the kernel's state
     * differs from the last encryption-put.
     */
    readonly encryption?: NativeEncryption;
    /** True while the node has filters of a network policy. */
    readonly hasPolicy?: true;
    /** True while the kernel may hold the connections to sleeping services. */
    readonly hasHolds?: true;
  };
  /**
   * `encryption` is the reason why the kernel cannot encrypt overlay traffic, or null if it can.
   */
  readonly "network-features": { readonly encryption: string | null };
  /** One result per target, in order. */
  readonly "network-probe": { readonly answered: readonly boolean[] };
  readonly resolver: Record<string, never>;
  readonly unpack: NativeUnpacked;
  readonly diff: NativePacked;
  readonly export: NativePacked;
  readonly shutdown: Record<string, never>;
}
export interface NativeFailure {
  readonly code: "not-found" | "already-exists" | "invalid" | "conflict" | "full" | "system";
  readonly errno: number | null;
  readonly message: string;
  /** The operation that failed, and the value that it was applied to. */
  readonly doing: string;
}
export type NativeReply =
  | { readonly id: number; readonly ok: true; readonly value: NativeResults[NativeCall] }
  | ({ readonly id: number; readonly ok: false } & NativeFailure);
export type NativeEvent =
  /**
   * Sent after the exit record is saved to disk. It is repeated on each new connection until
   * `delete`.
   */
  | ({ readonly event: "exit"; readonly containerId: string } & NativeExit)
  /** A hold that had no packet got one. */
  | ({ readonly event: "held" } & HeldClient)
  | { readonly event: "oom"; readonly containerId: string }
  /** The monitor resumed the container because the time limit of its pause had passed. */
  | { readonly event: "pause-expired"; readonly containerId: string }
  /** A client that missed this event can get the same data from `execs`. */
  | ({
      readonly event: "exec-exit";
      readonly containerId: string;
      readonly execId: string;
    } & NativeExecExit)
  /** The health status has changed. The `state` call returns the check results. */
  | {
      readonly event: "health";
      readonly containerId: string;
      readonly status: NativeHealth["status"];
    };
