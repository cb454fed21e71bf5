/**
 * Runs the import's operations on another node. `shoal import docker agent` reads one JSON request
 * per line from its stdin, and writes one JSON response per line. SSH carries both.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { errorMessage, failure } from "../../lib/errors.ts";
import { copyTimeoutMs, requestTimeoutMs, transportTimeoutMs } from "../limits.ts";
import { createOperations, type NodeOperations, type Sockets } from "./operations.ts";

const protocolVersion = 1;
/** The amount of the SSH client's stderr that an error message includes. */
const stderrLengthMax = 500;

interface AgentRequest {
  readonly id: number;
  readonly version: number;
  readonly sockets: Sockets;
  readonly operation: keyof NodeOperations;
  readonly argument: never;
}
interface AgentResponse {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: string;
}

export interface NodeConnection extends NodeOperations {
  close(): void;
}

/** Serves requests until the input ends. Operations that are in flight then run to completion. */
export async function serveAgent(input: Readable, output: Writable): Promise<void> {
  const execute = async ({ version, sockets, operation, argument }: AgentRequest) => {
    const operations = createOperations(sockets);
    if (version !== protocolVersion || !Object.hasOwn(operations, operation)) {
      throw failure("invalid", "the node has another version of Shoal; install the same one");
    }
    return await operations[operation](argument);
  };
  for await (const line of createInterface({ input })) {
    const request = parseLine<AgentRequest>(line);
    if (request === null) continue;
    void execute(request)
      .then(
        (result) => ({ result }),
        (error) => ({ error: errorMessage(error) }),
      )
      .then((outcome) => output.write(`${JSON.stringify({ id: request.id, ...outcome })}\n`));
  }
}

/** Starts the agent with `argv`, which is normally an ssh command line. */
export function connectToAgent(argv: readonly string[], sockets: Sockets): NodeConnection {
  const [program = "", ...args] = argv;
  const child = spawn(program, args, { stdio: "pipe" });
  const pending = new Map<number, (response: Omit<AgentResponse, "id">) => void>();
  let [nextId, stderr] = [0, ""];
  let closeReason: string | null = null;
  const failAll = (reason: string): void => {
    closeReason ??= `${argv.join(" ")}: ${reason}`;
    for (const respond of pending.values()) respond({ error: closeReason });
  };
  child.stderr.on("data", (chunk) => {
    stderr = `${stderr}${chunk}`.slice(-stderrLengthMax);
  });
  // A write to an agent that has exited fails with EPIPE. The close event reports the cause.
  child.stdin.on("error", () => child.stdin.destroy());
  child.once("error", (error) => failAll(error.message));
  child.once("close", (code) => failAll(stderr.trim() || `exited with code ${code}`));
  createInterface({ input: child.stdout }).on("line", (line) => {
    const response = parseLine<AgentResponse>(line);
    if (response !== null) pending.get(response.id)?.(response);
  });
  const call = <T>(operation: keyof NodeOperations, argument: unknown, timeoutMs: number) =>
    new Promise<T>((resolve, reject) => {
      const id = nextId++;
      const respond = ({ result, error }: Omit<AgentResponse, "id">): void => {
        clearTimeout(timer);
        pending.delete(id);
        if (error === undefined) resolve(result as T);
        else reject(failure("unavailable", error));
      };
      const limitMs = timeoutMs + transportTimeoutMs;
      const timer = setTimeout(respond, limitMs, { error: `no response in ${limitMs / 1000} s` });
      if (closeReason !== null) return respond({ error: closeReason });
      pending.set(id, respond);
      const request = { id, version: protocolVersion, sockets, operation, argument };
      child.stdin.write(`${JSON.stringify(request)}\n`);
    });
  return {
    request: (request) => call("request", request, request.timeoutMs),
    copyImage: (id) => call("copyImage", id, copyTimeoutMs),
    createEmptyImage: (repository) => call("createEmptyImage", repository, requestTimeoutMs),
    inspectDirectories: (paths) => call("inspectDirectories", paths, requestTimeoutMs),
    linkVolume: (paths) => call("linkVolume", paths, requestTimeoutMs),
    holdsNoData: (paths) => call("holdsNoData", paths, requestTimeoutMs),
    moveVolume: (paths) => call("moveVolume", paths, copyTimeoutMs),
    prepareCopy: (paths) => call("prepareCopy", paths, copyTimeoutMs),
    copyVolume: (paths) => call("copyVolume", paths, copyTimeoutMs),
    close() {
      failAll("the connection was closed");
      for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
      child.kill();
    },
  };
}

/**
 * Returns null for a line that is not a message, such as a login banner or a truncated request. The
 * parser's error is discarded, because it would quote the line, which may contain a secret.
 */
function parseLine<T>(line: string): T | null {
  try {
    return line.startsWith("{") ? (JSON.parse(line) as T) : null;
  } catch {
    return null;
  }
}
