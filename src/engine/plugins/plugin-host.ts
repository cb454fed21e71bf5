/**
 * The interfaces through which the engine reaches plugins and their files. engine/adapters/plugins
 * implements them.
 */
import type { Plugin, PluginContent } from "../../model/plugin.ts";
import type { Volume } from "../../model/volume.ts";
import type { PopulateRequest } from "../volumes/volume-store.ts";

export type PluginAddress =
  | { readonly socketPath: string }
  | {
      readonly host: string;
      readonly port: number;
      readonly tls: {
        readonly ca?: string;
        readonly cert?: string;
        readonly key?: string;
        readonly rejectUnauthorized: boolean;
      } | null;
    };

export type PluginResponse =
  | { readonly kind: "response"; readonly status: number; readonly body: string }
  /** No connection was established, so the plugin has not received the request. */
  | { readonly kind: "unreachable"; readonly reason: string }
  /** The request timed out or the connection was lost. The plugin may have executed the request. */
  | { readonly kind: "interrupted"; readonly reason: string };

export interface PluginTransport {
  /** Lists the plugins that have a socket or a spec file in Docker's plugin directories. */
  discover(): Promise<readonly string[]>;
  /** Returns the address of such a plugin, or null if it has none. Throws for an invalid spec file. */
  locate(name: string): Promise<PluginAddress | null>;
  post(
    address: PluginAddress,
    method: string,
    body: object,
    timeoutMs: number,
  ): Promise<PluginResponse>;
  isListening(socketPath: string): Promise<boolean>;
}

/** The host paths of a managed plugin. */
export interface PluginPaths {
  /** The directory that is mounted at /run/docker/plugins in the plugin. */
  readonly socketDirectory: string;
  /** The directory that is mounted at the plugin's `PropagatedMount`. */
  readonly propagatedMount: string;
  readonly content: string;
  /** The unpacked layers, lowest first. */
  readonly layers: readonly string[];
  /** The directory of the plugin's writable layer. */
  readonly rootfs: string;
  readonly log: string;
}

export interface PluginStore {
  /** Loads the records, and removes the files of installations that a crash interrupted. */
  load(): Promise<readonly Plugin[]>;
  paths(plugin: Plugin): PluginPaths;
  /**
   * Calls `fill` with an empty directory, and then `commit` with the content that it stored. The
   * directory is removed unless `commit` passes the content to `install`.
   */
  stage(
    fill: (directory: string) => Promise<Omit<PluginContent, "directoryName">>,
    commit: (content: PluginContent) => Promise<void>,
  ): Promise<void>;
  /** Moves the staged content to the plugin, saves the record and removes any previous content. */
  install(plugin: Plugin): Promise<void>;
  save(plugin: Plugin): Promise<void>;
  remove(plugin: Plugin): Promise<void>;
  /**
   * Maps a path in dockerd's plugin directory to a directory for plugins' state, and creates that.
   * Returns any other path unchanged.
   */
  prepareMountSource(source: string): Promise<string>;
  /** Creates the socket directory and the shared mount. Returns the mounts that an earlier run left. */
  prepareRun(plugin: Plugin): Promise<readonly string[]>;
  /** Detaches those of the mounts whose FUSE process has exited. */
  detachDisconnected(mountPoints: readonly string[]): Promise<void>;
  /** Removes the socket directory, and detaches the shared mount with the plugin's mounts in it. */
  cleanUpRun(plugin: Plugin): Promise<void>;
  /** Returns the last lines of the plugin's output. */
  readLogTail(plugin: Plugin): Promise<string>;
}

/** A volume that a plugin provides. */
export interface PluginVolume extends Volume {
  readonly driver: string;
}
export interface PluginVolumeRecord {
  readonly volume: PluginVolume;
  /**
   * The mounts that the plugin may have. Each is saved before the Mount request, so that the
   * Unmount request can be sent after a crash.
   */
  readonly mounts: readonly { readonly id: string; readonly holder: string }[];
}

export interface PluginVolumeStore {
  load(): Promise<readonly PluginVolumeRecord[]>;
  save(record: PluginVolumeRecord): Promise<void>;
  remove(name: string): Promise<void>;
  /**
   * Resolves the symlinks in a path that a plugin returned. Throws if the path does not exist, is
   * outside `root`, or, if `root` is null, belongs to the operating system or to Shoal.
   */
  resolveMountpoint(path: string, root: string | null): Promise<string>;
  resolveSubpath(mountpoint: string, subpath: string): Promise<string>;
  /** Returns false if the image certainly has nothing at `path`. */
  mayHaveContent(layers: readonly string[], path: string): Promise<boolean>;
  populate(name: string, request: PopulateRequest): Promise<void>;
  /** Returns the paths that are on a FUSE file system whose process has exited. */
  findDisconnected(paths: readonly string[]): Promise<readonly string[]>;
}
