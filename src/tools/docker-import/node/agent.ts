/**
 * Runs the import's operations on another node. `shoal import docker agent` reads one JSON request
 * per line from its stdin, and writes one JSON response per line. SSH carries both.
 */
import { spawn } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { onLines, readLines } from "../../../io/programs/lines.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { isNotPermitted } from "../../../lib/system-errors.ts";
import { UnreachableError } from "../deadline.ts";
import { heartbeatIntervalMs, missedHeartbeatsMax } from "../limits.ts";
import {
  type CallOperation,
  createOperations,
  type OperationName,
  type Sockets,
} from "./operations.ts";

const protocolVersion = 2;
/** The amount of the SSH client's stderr that an error message includes. */
const stderrLengthMax = 500;

interface AgentRequest {
  readonly id: number;
  readonly version: number;
  readonly sockets: Sockets;
  readonly operation: OperationName;
  readonly argument: never;
}
interface AgentResponse {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: string;
}

export interface NodeConnection {
  readonly call: CallOperation;
  /** False once the connection has failed. */
  isOpen(): boolean;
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
  await readLines(input, (line) => {
    const request = parseLine<AgentRequest>(line);
    if (request === null) return;
    void execute(request)
      .then(
        (result) => ({ result }),
        (error) => ({ error: explainAgentError(errorMessage(error)) }),
      )
      .then((outcome) => output.write(`${JSON.stringify({ id: request.id, ...outcome })}\n`));
  });
}

/**
 * Starts the agent with `argv`, which is normally an ssh command line. The connection fails if the
 * agent stops answering pings, however long the pending operations may take.
 */
export function connectToAgent(
  node: string,
  argv: readonly string[],
  sockets: Sockets,
): NodeConnection {
  const [program = "", ...args] = argv;
  const child = spawn(program, args, { stdio: "pipe" });
  const pending = new Map<number, (response: AgentResponse | Error) => void>();
  let [nextId, stderr, missedHeartbeats] = [0, "", 0];
  let closeError: Error | null = null;
  const close = (reason: string): void => {
    const message = `cannot reach node ${node} with "${argv.join(" ")}": ${reason}`;
    closeError ??= new UnreachableError(node, `${message}${adviseOnConnection(node, reason)}`);
    clearInterval(heartbeat);
    for (const respond of pending.values()) respond(closeError);
    for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
    child.kill("SIGKILL");
    child.unref();
  };
  const send = (operation: OperationName, argument?: unknown): number => {
    const request = { id: nextId++, version: protocolVersion, sockets, operation, argument };
    child.stdin.write(`${JSON.stringify(request)}\n`);
    return request.id;
  };
  const heartbeat = setInterval(() => {
    if (pending.size === 0) return;
    missedHeartbeats += 1;
    if (missedHeartbeats <= missedHeartbeatsMax) return void send("ping");
    const seconds = (missedHeartbeatsMax * heartbeatIntervalMs) / 1000;
    close([`no response for ${seconds} s`, stderr.trim()].filter(Boolean).join(": "));
  }, heartbeatIntervalMs);
  child.stdout.on("data", () => {
    missedHeartbeats = 0;
  });
  child.stderr.on("data", (chunk) => {
    stderr = `${stderr}${chunk}`.slice(-stderrLengthMax);
  });
  // A write to an agent that has exited fails with EPIPE. The close event reports the cause.
  child.stdin.on("error", () => child.stdin.destroy());
  child.once("error", (error) => close(error.message));
  child.once("close", (code) => close(stderr.trim() || `exited with code ${code}`));
  onLines(child.stdout, (line) => {
    const response = parseLine<AgentResponse>(line);
    if (response !== null) pending.get(response.id)?.(response);
  });
  const call: CallOperation = (operation, argument) =>
    new Promise((resolve, reject) => {
      if (closeError !== null) return reject(closeError);
      const id = send(operation, argument);
      pending.set(id, (response) => {
        pending.delete(id);
        if (response instanceof Error) reject(response);
        else if (response.error === undefined) resolve(response.result);
        else reject(failure("unavailable", response.error));
      });
    });
  return { call, isOpen: () => closeError === null, close: () => close("the command has ended") };
}

function explainAgentError(message: string): string {
  if (process.geteuid?.() === 0 || !isNotPermitted(message)) return message;
  return `${message}; the import needs root on every node, so log in as root or use --sudo`;
}

function adviseOnConnection(node: string, reason: string): string {
  if (reason.includes("Host key verification failed")) {
    return "; log in to the node once with ssh as this user, to verify its key and add it to known_hosts";
  }
  if (/Permission denied|Please login as the user/.test(reason)) {
    return `; install this user's SSH key there, or use --node ${node}=USER@HOST --sudo`;
  }
  return reason.includes("a password is required") ? "; allow sudo without a password" : "";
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
