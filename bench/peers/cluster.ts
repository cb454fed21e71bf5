/** The nodes of one orchestrator, and what can be observed on them whichever it is. */
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { join } from "node:path";
import { must } from "../../cluster-tests/lib/command.ts";
import { type Engine, nodeScript, socketOf } from "../peer.ts";

export const nodeCount = 5;
export const managerCount = 3;
/** Nomad pulls an image with the tag `latest` even if the node has it. */
export const image = "bench:1";

export interface Call {
  readonly method?: "POST" | "DELETE";
  readonly body?: unknown;
  readonly timeoutMs?: number;
}

/** Sends a request to a Unix socket, and returns its JSON response. Throws unless it succeeds. */
export async function callApi<T>(socketPath: string, path: string, call: Call = {}): Promise<T> {
  const { method = "GET", body, timeoutMs = 10_000 } = call;
  const headers = { "Content-Type": "application/json" };
  const signal = AbortSignal.timeout(timeoutMs);
  const text = await new Promise<string>((resolve, reject) => {
    request({ socketPath, path, method, headers, signal, agent: false }, (response) => {
      response.toArray().then((chunks) => {
        const content = Buffer.concat(chunks).toString();
        if ((response.statusCode ?? 500) < 300) resolve(content);
        else reject(new Error(`${method} ${path}: status ${response.statusCode}: ${content}`));
      }, reject);
    })
      .on("error", reject)
      .end(body === undefined ? undefined : JSON.stringify(body));
  });
  return JSON.parse(text.trim() || "null") as T;
}

/** Returns the address that swarm-node.sh gives a node. */
export function addressOf(node: string): string {
  return node.replace("shbench", "10.66.0.");
}

export abstract class Cluster {
  readonly folder: string;
  readonly engine: Engine;
  /** The managers come first. */
  readonly nodes: readonly string[];
  readonly first: string;

  /** `position` counts the clusters from 0, so that each gets its own nodes. */
  constructor(folder: string, engine: Engine, position: number, size: number = nodeCount) {
    const name = (index: number) => `shbench${position * size + index + 1}`;
    this.folder = folder;
    this.engine = engine;
    this.nodes = Array.from({ length: size }, (_, index) => name(index));
    this.first = name(0);
  }

  /** Starts the nodes, loads the image archive into each, and joins them. */
  abstract form(archive: string): Promise<void>;
  abstract isReady(): Promise<boolean>;
  abstract findLeader(): Promise<string | null>;
  /** Creates a service of sleeping tasks, through the API of the node `via`. */
  abstract create(via: string, name: string, tasks: number, timeoutMs: number): Promise<void>;
  abstract remove(name: string): Promise<void>;

  async powerOn(node: string): Promise<void> {
    await nodeScript(this.folder, this.engine, "start", node);
  }

  async powerOff(node: string): Promise<void> {
    await nodeScript(this.folder, this.engine, "kill", node);
  }

  /** Asks each node's engine, because an orchestrator's own view can lag behind. */
  async countContainers(nodes: readonly string[] = this.nodes): Promise<number> {
    let count = 0;
    for (const node of nodes) {
      count += (await callApi<unknown[]>(socketOf(this.folder, node), "/containers/json")).length;
    }
    return count;
  }

  directoryOf(node: string): string {
    return join(this.folder, "nodes", node);
  }

  protected async docker(node: string, ...args: readonly string[]): Promise<string> {
    return await must("docker", ["-H", `unix://${socketOf(this.folder, node)}`, ...args]);
  }

  protected async boot(node: string, archive: string): Promise<void> {
    const settings = join(this.directoryOf(node), "etc-docker");
    await mkdir(settings, { recursive: true });
    // Docker 29 gives each container a time namespace, which some kernels lack.
    if (this.engine.name !== "shoal" && !existsSync("/proc/self/ns/time")) {
      await writeFile(join(settings, "daemon.json"), '{"features": {"time-namespaces": false}}');
    }
    await this.powerOn(node);
    await this.docker(node, "load", "--input", archive);
  }
}
