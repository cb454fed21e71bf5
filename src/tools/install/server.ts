/** Runs scripts as root on a server: over SSH, or directly if the server is this computer. */
import { execute } from "../../io/programs/execute.ts";
import {
  explainSshFailure,
  remoteCommand,
  type SshDestination,
  sshArguments,
} from "../../io/ssh/ssh-destination.ts";
import { failure } from "../../lib/errors.ts";

const defaultTimeoutMs = 300_000;
const closeTimeoutMs = 5_000;

/** Runs the script in its first argument as root. sudo would drop SSH_CONNECTION, so it becomes an argument. */
const asRoot = [
  'script="export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; $1"',
  '[ "$(id -u)" != 0 ] || exec sh -c "$script" sh "$SSH_CONNECTION"',
  'exec sudo -n sh -c "$script" sh "$SSH_CONNECTION"',
].join("; ");

export interface ScriptOptions {
  /** A local file that becomes the script's standard input. */
  readonly inputFile?: string;
  readonly timeoutMs?: number;
}

/** The part of an Engine API client that the installation uses. */
export interface Api {
  json<T>(method: string, path: string, options: ApiOptions): Promise<T>;
  unversionedJson<T>(method: string, path: string, options: ApiOptions): Promise<T>;
}
export interface ApiOptions {
  readonly body?: unknown;
  readonly signal: AbortSignal;
}

export interface Server {
  readonly name: string;
  readonly host: string;
  readonly api: Api;
  /** Returns the script's output. An error names `operation`, or says how to repair the login. */
  run(operation: string, script: string, options?: ScriptOptions): Promise<string>;
}

export interface Login {
  readonly destination: SshDestination;
  readonly options: readonly string[];
}

/**
 * Returns the options of a login that never prompts. All commands share one connection, because
 * many firewalls limit the rate of SSH connections.
 */
export function loginOptions(controlPath: string, acceptsHostKeys: boolean): readonly string[] {
  return [
    ...["BatchMode=yes", "LogLevel=ERROR"],
    ...["ControlMaster=auto", `ControlPath=${controlPath}`, "ControlPersist=120"],
    ...(acceptsHostKeys ? ["StrictHostKeyChecking=accept-new"] : []),
  ];
}

/** `login` is null for this computer. */
export function createRunner(login: Login | null): Server["run"] {
  return async (operation, script, { inputFile = "/dev/null", timeoutMs } = {}) => {
    const argv = ["sh", "-c", asRoot, "sh", script];
    const command =
      login === null
        ? argv
        : ["ssh", ...sshArguments(login.destination, login.options), "--", remoteCommand(argv)];
    const { exitCode, outcome, problem, stdout, stderr } = await execute(
      "sh",
      ["-c", 'exec "$@" < "$0"', inputFile, ...command],
      { timeoutMs: timeoutMs ?? defaultTimeoutMs, usesTerminal: true },
    );
    if (problem === null) return stdout;
    const destination = login?.destination ?? { user: null, host: "localhost", port: null };
    const loginProblem = explainSshFailure(destination, exitCode, stderr);
    // A server that wants another user, as on EC2, says so on standard output.
    const output = outcome === "exited" && stderr.trim() === "" ? stdout.trim() : "";
    throw loginProblem ?? failure("unavailable", `${operation} failed: ${output || problem}`);
  };
}

export async function closeLogin({ destination, options }: Login): Promise<void> {
  const args = ["-O", "exit", ...sshArguments(destination, options)];
  await execute("ssh", args, { timeoutMs: closeTimeoutMs });
}
