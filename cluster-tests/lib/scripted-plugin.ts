/** A volume plugin that runs in the test process. It records its requests and can be made to fail. */
import { mkdirSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";

interface PluginRequest {
  readonly Name?: string;
  readonly ID?: string;
  readonly Opts?: Readonly<Record<string, string>>;
}

/** The volume option `path` sets the mount point that Mount returns, and `error` makes Mount fail. */
export class ScriptedPlugin {
  readonly volumes: Map<string, Readonly<Record<string, string>>> = new Map();
  /** The volume of each mount that has not been unmounted, keyed by mount ID. */
  readonly mounts: Map<string, string> = new Map();
  /** The requests in the form `Mount data`. */
  readonly requests: string[] = [];
  /** Requests for which this returns true are executed, but receive no response until `resume`. */
  hangs: (request: string) => boolean = () => false;
  readonly socket: string;
  readonly #directory: string;
  readonly #server: Server;
  readonly #heldResponses: (() => void)[] = [];

  constructor(directory: string) {
    this.#directory = directory;
    this.socket = join(directory, "plugin.sock");
    mkdirSync(directory, { recursive: true });
    this.#server = createServer(async (request, response) => {
      const method = request.url?.split(".")[1] ?? "";
      const body = JSON.parse(await text(request)) as PluginRequest;
      const summary = `${method} ${body.Name ?? ""}`.trim();
      this.requests.push(summary);
      const result = JSON.stringify(this.#execute(method, body));
      if (this.hangs(summary)) this.#heldResponses.push(() => response.end(result));
      else response.end(result);
    });
  }

  listen(): Promise<void> {
    return new Promise((resolve) => this.#server.listen(this.socket, resolve));
  }

  close(): Promise<void> {
    this.#server.closeAllConnections();
    return new Promise((resolve) => this.#server.close(() => resolve()));
  }

  resume(): void {
    this.hangs = () => false;
    for (const respond of this.#heldResponses.splice(0)) respond();
  }

  #execute(method: string, { Name = "", ID = "", Opts = {} }: PluginRequest): object {
    const options = this.volumes.get(Name);
    switch (method) {
      case "Activate":
        return { Implements: ["VolumeDriver"] };
      case "Capabilities":
        return { Capabilities: { Scope: "global" } };
      case "List":
        return { Volumes: [...this.volumes.keys()].map((name) => ({ Name: name })) };
      case "Get":
        return options ? { Volume: { Name, Status: { size: 1 } } } : { Err: "no such volume" };
      case "Create":
        this.volumes.set(Name, Opts);
        return {};
      case "Remove":
        return this.volumes.delete(Name) ? {} : { Err: "no such volume" };
      case "Mount":
        if (options?.["error"] !== undefined) return { Err: options["error"] };
        mkdirSync(join(this.#directory, Name), { recursive: true });
        this.mounts.set(ID, Name);
        return { Mountpoint: options?.["path"] ?? join(this.#directory, Name) };
      case "Unmount":
        return this.mounts.delete(ID) ? {} : { Err: "unknown mount ID" };
      default:
        return {};
    }
  }
}
