/** The engine's records of containers beside the core's own state, and the host's facts that it needs; io/ implements both. */
import type { CgroupSupport } from "../../model/cgroup-support.ts";
import type { Container } from "../../model/container.ts";
import type { DeviceFile } from "../oci/cdi.ts";
import type { ResolvConf } from "./etc-files.ts";

/** A file that a container reads and no disk holds: a secret or a config. */
export interface ContainerFile {
  /** Absolute path in the container. */
  readonly target: string;
  readonly content: Uint8Array;
  readonly uid: number;
  readonly gid: number;
  /** Permission bits. */
  readonly mode: number;
}

export interface ContainerRecords {
  readonly dataRoot: string;
  /** Every record; what was being made or removed when the process died is cleaned up. Throws naming a damaged file. */
  load(): Promise<readonly Container[]>;
  /** Durable: on disk, synced, before it resolves; otherwise it survives this process but not the machine. */
  save(container: Container, durable: boolean): Promise<void>;
  /** Small files of a container; answers the path of each. */
  writeFiles<N extends string>(
    containerId: string,
    files: Readonly<Record<N, string>>,
  ): Promise<Readonly<Record<N, string>>>;
  /** Rewrites a file of `writeFiles` in place, because a running container has it mounted and may have changed it. */
  editFile(containerId: string, name: string, edit: (text: string) => string): Promise<void>;
  /** Keeps the files in memory alone, for as long as there is the container; answers the path of each, in order. */
  writeInMemory(containerId: string, files: readonly ContainerFile[]): Promise<readonly string[]>;
  /** The /dev/shm that a container shares with others. `bytes`: it is made, empty, for a run that begins. */
  sharedMemory(containerId: string, bytes: number | null): Promise<string>;
  /** Its run has ended: who still has the memory keeps it. */
  closeSharedMemory(containerId: string): Promise<void>;
  /** The directory of a container: its log, and the core's `upper` and `work`. */
  directoryOf(containerId: string): string;
  /** The layer below every image's: files that programs expect in each container. It is there after `load`. */
  readonly baseLayer: string;
  /** Bytes that are free on the disk of the records. */
  freeBytes(): Promise<number>;
  /** The record and all files of the container. */
  remove(containerId: string): Promise<void>;
}

/** A device node of this machine. */
export interface HostDevice {
  readonly path: string;
  readonly kind: "c" | "b";
  readonly major: number;
  readonly minor: number;
  /** Permission bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

export interface HostFacts {
  /** The content of /etc/resolv.conf. */
  resolvConf(): Promise<ResolvConf>;
  /** Text of /etc/hosts. */
  hostsFile(): Promise<string>;
  hostname(): string;
  /** The address at which containers reach the host. Absent: its address on uplinks. */
  gateway?(): string;
  exists(path: string): Promise<boolean>;
  /** Creates a directory with its parents, unless something of any type is at the path. */
  createBindSource(path: string): Promise<void>;
  /**
   * Resolves the source of a bind mount. On a host without dockerd, its socket and data directories stand for this engine's.
   * Throws "unavailable" for this engine's socket while the API does not listen yet.
   */
  bindSource(path: string): Promise<string>;
  /** The most open files that a process may have here. */
  openFilesMax(): Promise<number>;
  cgroupSupport(): CgroupSupport;
  /** Returns the AppArmor profile to apply, or "" for none. Throws "invalid" for a custom profile that is not loaded. */
  appArmorProfile(requested: string): Promise<string>;
  /** Where the kernel tells how often each processor was too hot. */
  heatPaths(): Promise<readonly string[]>;
  /** The device at a path, or all below a directory but terminals and the like; links are followed at the path itself. Rejects with the system's own error when nothing is there. */
  devices(path: string): Promise<readonly HostDevice[]>;
  /** Descriptions of devices on this machine, those that count more last. */
  deviceFiles(): Promise<readonly DeviceFile[]>;
  /** The path without links. */
  realPath(path: string): Promise<string>;
  /** Text of /proc/self/mountinfo. */
  mountInfo(): Promise<string>;
  /** Output of `ps` with these arguments. Throws invalid when ps refuses them. */
  ps(args: readonly string[]): Promise<string>;
}
