/** The backend contract for the managed plugins of this node. */
import type { Plugin, PluginPrivilege } from "../model/plugin.ts";
import type { PullProgress, RegistryCredentials } from "../model/registry.ts";

export interface RegistryAccess {
  /** Null means anonymous access. */
  readonly credentials: RegistryCredentials | null;
  readonly signal: AbortSignal;
}
export interface PluginPull extends RegistryAccess {
  /** The reference of the plugin in its registry. */
  readonly remote: string;
  /** The privileges that the user has granted. They must equal those that the plugin requires. */
  readonly privileges: readonly PluginPrivilege[];
}

export interface PluginBackend {
  list(): Promise<readonly Plugin[]>;
  get(reference: string): Promise<Plugin>;
  /** Creates a disabled plugin from a tar archive that holds `config.json` and `rootfs`. */
  create(name: string, archive: AsyncIterable<Uint8Array>): Promise<void>;
  /** Returns the privileges that a plugin in a registry requires. */
  privileges(remote: string, access: RegistryAccess): Promise<readonly PluginPrivilege[]>;
  /** Returns the name under which `pull` installs a plugin. An empty alias selects the remote name. */
  localName(remote: string, alias: string): string;
  /** Installs a disabled plugin from a registry. */
  pull(name: string, request: PluginPull): AsyncIterable<PullProgress>;
  upgrade(reference: string, request: PluginPull): AsyncIterable<PullProgress>;
  push(reference: string, access: RegistryAccess): AsyncIterable<PullProgress>;
  /** Changes settings of a disabled plugin. Each assignment has the form `NAME[.FIELD]=VALUE`. */
  set(reference: string, assignments: readonly string[]): Promise<void>;
  /** Starts a plugin and waits for its socket. A timeout of 0 selects the default. */
  enable(reference: string, timeoutMs: number): Promise<void>;
  /** Without `force`, it fails if this node has a volume of the plugin. */
  disable(reference: string, force: boolean): Promise<void>;
  /** Without `force`, it fails if the plugin is enabled or this node has one of its volumes. */
  remove(reference: string, force: boolean): Promise<void>;
}
