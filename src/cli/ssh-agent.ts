/** Carries the connections of an `ssh://` endpoint, each through its own ssh process. */
import { spawn } from "node:child_process";
import { Agent, type ClientRequest } from "node:http";
import { Duplex } from "node:stream";
import {
  dialScript,
  explainSshFailure,
  formatSshUrl,
  remoteCommand,
  type SshDestination,
  sshArguments,
} from "../io/ssh/ssh-destination.ts";
import { failure } from "../lib/errors.ts";
import type { SshEndpoint } from "./host.ts";
import { UnreachableError } from "./unreachable-error.ts";

/** By default, sshd drops logins when ten are in progress. */
const connectionsMax = 8;
/** An idle connection is closed before the daemon closes it, which could cross with a request. */
const idleMsMax = 30_000;
const errorOutputLengthMax = 4_096;

/** `getOptions` returns more options of ssh for a new connection. */
export function createSshAgent(
  endpoint: SshEndpoint,
  getOptions = (): readonly string[] => [],
): Agent {
  const agent = new Agent({ keepAlive: true, maxSockets: connectionsMax });
  const idleTimers = new WeakMap<Duplex, NodeJS.Timeout>();
  return Object.assign(agent, {
    createConnection: () =>
      connect({ ...endpoint, options: [...endpoint.options, ...getOptions()] }),
    keepSocketAlive(connection: Duplex): boolean {
      idleTimers.set(connection, setTimeout(() => connection.destroy(), idleMsMax).unref());
      // Only a stream that is being read notices its end.
      connection.resume();
      return true;
    },
    reuseSocket(connection: Duplex, request: ClientRequest): void {
      clearTimeout(idleTimers.get(connection));
      // This removes the listener that the agent adds to each idle connection.
      Agent.prototype.reuseSocket.call(agent, connection, request);
    },
  });
}

function connect({ destination, path, options }: SshEndpoint): Duplex {
  const command = remoteCommand(["sh", "-c", dialScript(path)]);
  const child = spawn("ssh", [...sshArguments(destination, options), "--", command]);
  const connection = new Duplex({
    // The agent would reuse a connection that has ended only for reading.
    allowHalfOpen: false,
    read: () => void child.stdout.resume(),
    // The exit of ssh reports why a write has failed.
    write: (chunk, _encoding, done) => void child.stdin.write(chunk, () => done()),
    final: (done) => {
      child.stdin.end();
      done();
    },
    destroy: (error, done) => {
      child.kill();
      // A master of multiplexed connections may hold the pipes for longer.
      for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
      done(error);
    },
  });
  let errorOutput = "";
  child.stdin.on("error", () => {});
  child.stdout.on("data", (chunk) => connection.push(chunk) || child.stdout.pause());
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    errorOutput = `${errorOutput}${text}`.slice(-errorOutputLengthMax);
  });
  child.once("error", (error) =>
    connection.destroy(failure("unavailable", `running ssh: ${error.message}`)),
  );
  child.once("close", (code) => {
    if (code === 0) return void connection.push(null);
    connection.destroy(explain(destination, code, errorOutput));
  });
  // The agent calls these methods of a socket. ssh has its own timeouts.
  const ignore = () => connection;
  return Object.assign(connection, {
    setKeepAlive: ignore,
    setNoDelay: ignore,
    setTimeout: ignore,
    ref: ignore,
    unref: ignore,
  });
}

/** Classifies the output of ssh, of the server's shell, and of a `dial-stdio` of any release. */
function explain(destination: SshDestination, exitCode: number | null, errorOutput: string): Error {
  const sshError = explainSshFailure(destination, exitCode, errorOutput);
  if (sshError !== null && sshError.kind !== "unreachable") return sshError;
  if (
    sshError === null &&
    /unknown command: shoal system|docker: (command )?not found/.test(errorOutput)
  ) {
    return failure("unavailable", "Shoal is not installed on the server, or its version is 0.1.0.");
  }
  const message =
    sshError?.message ?? (errorOutput.trim() || `ssh ended with exit code ${exitCode}`);
  return sshError !== null || errorOutput.includes("Is shoald running")
    ? new UnreachableError(formatSshUrl(destination), message)
    : failure("unavailable", message);
}
