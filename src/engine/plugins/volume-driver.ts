/** A client for Docker's volume plugin protocol. */
import { posix } from "node:path";
import { type Clock, type InstantMs, monotonic, sleep } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import {
  handshakeMs,
  longRequestMs,
  pluginErrorLengthMax,
  pluginRetryMs,
  pluginWaitMs,
  requestMs,
} from "./limits.ts";
import type { PluginAddress, PluginResponse, PluginTransport } from "./plugin-host.ts";

/** The plugin has responded with an error, so it has not executed the request. */
export class PluginRefusal extends ShoalError {
  constructor(message: string) {
    super("internal", message);
  }
}
/** The plugin has not received the request. */
export class PluginUnreachable extends ShoalError {
  constructor(message: string) {
    super("unavailable", message);
  }
}

/** A volume as its plugin describes it. */
export interface DriverVolume {
  readonly name: string;
  /** The path on the host, or "" if the plugin has not reported a valid one. */
  readonly mountpoint: string;
  readonly createdAt: InstantMs | null;
  readonly status: Readonly<Record<string, unknown>>;
}

export interface VolumeDriverOptions {
  readonly name: string;
  readonly transport: PluginTransport;
  readonly clock: Clock;
  /** Returns the plugin's current address, or null if it has none. */
  readonly locate: () => Promise<PluginAddress | null>;
  /** The `PropagatedMount` of a managed plugin and its path on the host. Null for other plugins. */
  readonly propagatedMount: { readonly inPlugin: string; readonly onHost: string } | null;
}

type Json = Readonly<Record<string, unknown>>;

export class VolumeDriver {
  readonly name: string;
  /** The reason why the last request received no response, or null if it received one. */
  problem: string | null = null;
  /** The result of the handshake. It is null until the plugin has responded. */
  implementsVolumes: boolean | null;
  readonly #options: VolumeDriverOptions;
  #handshake: Promise<void> | null = null;
  #scope: "local" | "global" | null = null;

  constructor(options: VolumeDriverOptions) {
    this.#options = options;
    this.name = options.name;
    // A managed plugin declares its type in its configuration and receives no handshake.
    this.implementsVolumes = options.propagatedMount === null ? null : true;
  }

  /** The host directory that contains all mounts of a managed plugin. */
  get mountRoot(): string | null {
    return this.#options.propagatedMount?.onHost ?? null;
  }

  /** Performs the handshake. It is repeated after a failure, because the plugin may have restarted. */
  async activate(): Promise<void> {
    if (this.mountRoot !== null || (this.implementsVolumes !== null && this.problem === null))
      return;
    this.#handshake ??= this.#send("Plugin.Activate", {}, handshakeMs)
      .then(({ implements: types }) => {
        this.implementsVolumes = Array.isArray(types) && types.includes("VolumeDriver");
      })
      .finally(() => {
        this.#handshake = null;
      });
    await this.#handshake;
  }

  /** Returns the scope of the plugin's volumes. The request is optional, and the default is `local`. */
  async scope(): Promise<"local" | "global"> {
    try {
      if (this.#scope !== null) return this.#scope;
      const { capabilities } = await this.#call("Capabilities", {}, handshakeMs, 0);
      const { scope } = toFields(capabilities);
      this.#scope = String(scope).toLowerCase() === "global" ? "global" : "local";
    } catch (error) {
      if (error instanceof PluginRefusal) this.#scope = "local";
    }
    return this.#scope ?? "local";
  }

  async create(name: string, options: Readonly<Record<string, string>>): Promise<void> {
    await this.#call("Create", { Name: name, Opts: options }, longRequestMs);
  }

  async remove(name: string): Promise<void> {
    await this.#call("Remove", { Name: name }, requestMs);
  }

  /** Returns null if the plugin responds with an error, which is how it reports an unknown volume. */
  async get(name: string, waitMs: number = pluginWaitMs): Promise<DriverVolume | null> {
    try {
      const { volume } = await this.#call("Get", { Name: name }, requestMs, waitMs);
      return volume == null ? null : { ...this.#toVolume(volume), name };
    } catch (error) {
      if (error instanceof PluginRefusal) return null;
      throw error;
    }
  }

  async list(): Promise<readonly DriverVolume[]> {
    const { volumes } = await this.#call("List", {}, requestMs, 0);
    const items: readonly unknown[] = Array.isArray(volumes) ? volumes : [];
    return items.map((item) => this.#toVolume(item)).filter(({ name }) => name !== "");
  }

  /** Returns the host path of a volume, or "" if the plugin reports none. */
  async path(name: string): Promise<string> {
    const { mountpoint } = await this.#call("Path", { Name: name }, requestMs, 0);
    return this.#toHostPath(mountpoint) ?? "";
  }

  /** Mounts a volume and returns its path on the host. The caller must still resolve symlinks. */
  async mount(name: string, id: string): Promise<string> {
    const { mountpoint } = await this.#call("Mount", { Name: name, ID: id }, longRequestMs);
    const path = this.#toHostPath(mountpoint);
    if (path !== null) return path;
    const root = this.#options.propagatedMount?.inPlugin;
    const reason =
      root === undefined
        ? "is not an absolute path without .. components"
        : `is outside its propagated mount "${root}"`;
    const shownPath = JSON.stringify(mountpoint ?? "").slice(0, pluginErrorLengthMax);
    throw failure(
      "internal",
      `volume plugin ${this.name} returned the mount point ${shownPath}, which ${reason}`,
    );
  }

  async unmount(name: string, id: string): Promise<void> {
    await this.#call("Unmount", { Name: name, ID: id }, requestMs, 0);
  }

  #toHostPath(path: unknown): string | null {
    if (typeof path !== "string" || path.includes("\0") || !path.startsWith("/")) return null;
    if (path.split("/").includes("..")) return null;
    const { propagatedMount } = this.#options;
    if (propagatedMount === null) return path;
    if (propagatedMount.inPlugin === "") return null;
    const relativePath = posix.relative(propagatedMount.inPlugin, path);
    if (relativePath.split("/")[0] === "..") return null;
    return posix.join(propagatedMount.onHost, relativePath);
  }

  #toVolume(value: unknown): DriverVolume {
    const { name, mountpoint, createdat: createdAt, status } = toFields(value);
    const createdAtMs = typeof createdAt === "string" ? Date.parse(createdAt) : 0;
    return {
      name: typeof name === "string" ? name : "",
      mountpoint: this.#toHostPath(mountpoint) ?? "",
      createdAt: createdAtMs > 0 ? (createdAtMs as InstantMs) : null,
      status: typeof status === "object" && !Array.isArray(status) ? { ...status } : {},
    };
  }

  /** Sends a volume request. It is retried for `waitMs` while the plugin accepts no connection. */
  async #call(
    method: string,
    body: object,
    timeoutMs: number,
    waitMs: number = pluginWaitMs,
  ): Promise<Json> {
    const clock = monotonic(this.#options.clock);
    const deadline = clock.now() + waitMs;
    for (;;) {
      try {
        await this.activate().catch((error: ShoalError) => {
          throw new PluginUnreachable(error.message);
        });
        if (!this.implementsVolumes) {
          throw failure("invalid", `plugin ${this.name} does not implement VolumeDriver`);
        }
        return await this.#send(`VolumeDriver.${method}`, body, timeoutMs);
      } catch (error) {
        if (!(error instanceof PluginUnreachable) || clock.now() >= deadline) throw error;
      }
      await sleep(clock, pluginRetryMs);
    }
  }

  async #send(method: string, body: object, timeoutMs: number): Promise<Json> {
    const response = await this.#post(method, body, timeoutMs);
    if (response.kind !== "response") {
      this.problem = response.reason;
      const message = `volume plugin ${this.name} is not responding: ${method}: ${response.reason}`;
      throw response.kind === "unreachable"
        ? new PluginUnreachable(message)
        : failure("unavailable", message);
    }
    this.problem = null;
    const fields = parseBody(response.body);
    const { err: error } = fields ?? {};
    const hasError = typeof error === "string" && error !== "";
    if (hasError || response.status !== 200) {
      const reason = hasError ? error : response.body.trim() || `HTTP status ${response.status}`;
      throw new PluginRefusal(`${method}: ${reason.slice(0, pluginErrorLengthMax)}`);
    }
    if (fields !== null) return fields;
    throw failure("internal", `volume plugin ${this.name} returned invalid JSON for ${method}`);
  }

  async #post(method: string, body: object, timeoutMs: number): Promise<PluginResponse> {
    const { locate, transport } = this.#options;
    const address = await locate().catch((error: Error) => error);
    if (address instanceof Error) return { kind: "unreachable", reason: address.message };
    if (address === null) return { kind: "unreachable", reason: "it has no socket" };
    return await transport.post(address, method, body, timeoutMs);
  }
}

/** Returns the fields of a response, or null if it is not valid JSON. */
function parseBody(text: string): Json | null {
  try {
    return text.trim() === "" ? {} : toFields(parseLimitedJson(text, "the plugin's response"));
  } catch {
    return null;
  }
}

/** Converts the field names to lower case, because Docker matches them case-insensitively. */
function toFields(value: unknown): Json {
  if (typeof value !== "object" || value === null) return {};
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key.toLowerCase(), item]));
}
