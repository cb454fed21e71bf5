/** Reaches a server as the user's own `ssh` command does, with the user's configuration and keys. */

import { ShoalError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";

export interface SshDestination {
  readonly user: string | null;
  readonly host: string;
  readonly port: number | null;
}

const connectTimeoutSeconds = 30;
/** A connection ends after three unanswered probes at this interval. */
const aliveIntervalSeconds = 15;
/** The exit code of ssh when it fails itself. Any other code is that of the remote command. */
export const sshFailureCode = 255;
export const defaultSocketPath = "/run/shoal/shoal.sock";

/** Parses `[ssh://][USER@]HOST[:PORT]`. No part can begin with a dash, which ssh would read as an option. */
export function parseSshDestination(text: string): SshDestination | null {
  const pattern = /^(?:ssh:\/\/)?(?:(\w[\w.@-]*)@)?(?:(\w[\w.-]*)|\[([\da-fA-F:]+)\])(?::(\d+))?$/;
  const [, user = null, name, ipv6, port] = pattern.exec(text) ?? [];
  const host = name ?? ipv6;
  if (host === undefined || Number(port) === 0 || Number(port) > 65535) return null;
  return { user, host, port: port === undefined ? null : Number(port) };
}

/** Returns the address for a Docker context. */
export function formatSshUrl({ user, host, port }: SshDestination): string {
  const address = host.includes(":") ? `[${host}]` : host;
  return `ssh://${user === null ? "" : `${user}@`}${address}${port === null ? "" : `:${port}`}`;
}

/** Returns the arguments of ssh, without a remote command. Each option is `NAME=VALUE`. */
export function sshArguments(
  destination: SshDestination,
  options: readonly string[],
): readonly string[] {
  const all = [
    ...options,
    `ConnectTimeout=${connectTimeoutSeconds}`,
    `ServerAliveInterval=${aliveIntervalSeconds}`,
    // The user's configuration may have these for interactive logins.
    ...["RemoteCommand=none", "ClearAllForwardings=yes"],
  ];
  return ["-T", ...all.flatMap((option) => ["-o", option]), ...loginArguments(destination)];
}

/** Returns the remote command that runs a script with sh, whatever the user's login shell is. */
export function remoteCommand(argv: readonly string[]): string {
  return argv.map(shellQuote).join(" ");
}

/** Returns a script that connects its standard input and output to the API's socket, with sudo if necessary. */
export function dialScript(socketPath: string): string {
  const socket = shellQuote(socketPath);
  const dial = `-H unix://${socket} system dial-stdio`;
  return [
    `if ! command -v shoal > /dev/null; then exec docker ${dial}; fi`,
    `if [ -w ${socket} ] || [ "$(id -u)" = 0 ]; then exec shoal ${dial}; fi`,
    `exec sudo -n shoal ${dial}`,
  ].join("; ");
}

export type SshFailureKind =
  "sudo" | "changed-host-key" | "unknown-host-key" | "login-refused" | "unreachable";

/** A failure of ssh or of the sudo behind it. */
export class SshError extends ShoalError {
  readonly kind: SshFailureKind;
  constructor(kind: SshFailureKind, message: string) {
    super("unavailable", message);
    this.kind = kind;
  }
}

/** Explains why ssh or the sudo behind it has failed, and what to do. Returns null for any other failure. */
export function explainSshFailure(
  destination: SshDestination,
  exitCode: number | null,
  errorOutput: string,
): SshError | null {
  const kind = classifySshFailure(exitCode, errorOutput);
  if (kind === null) return null;
  const { host, port, user } = destination;
  const login = `ssh ${loginArguments(destination).join(" ")}`;
  const lastLine = (errorOutput.trim().split("\n").at(-1) ?? "").trim().replace(/\.$/, "");
  const entry = port === null ? host : `'[${host}]:${port}'`;
  const messages: Readonly<Record<SshFailureKind, string>> = {
    sudo: `The user${user === null ? "" : ` ${user}`} cannot run sudo without a password (${lastLine}). Log in as root, or give the user a NOPASSWD rule in /etc/sudoers.d.`,
    "changed-host-key": `The SSH host key differs from the one that this computer knows. If you have reinstalled the server, run "ssh-keygen -R ${entry}", and then "${login}" to accept the new key.`,
    "unknown-host-key": `The SSH host key is unknown. Run "${login}" once, and compare the fingerprint with the one in your provider's console.`,
    "login-refused": `The SSH login was refused (${lastLine}). Check the user name, add your key to the server with ssh-copy-id, and load a key that has a passphrase with ssh-add.`,
    unreachable: `The server cannot be reached (${lastLine || "ssh gave no reason"}). Check its address and its firewall until "${login}" works.`,
  };
  return new SshError(kind, messages[kind]);
}

function classifySshFailure(exitCode: number | null, errorOutput: string): SshFailureKind | null {
  if (/^sudo(-rs)?: |sudo: (command )?not found/m.test(errorOutput) && needsRoot(errorOutput)) {
    return "sudo";
  }
  if (exitCode !== sshFailureCode) return null;
  if (errorOutput.includes("IDENTIFICATION HAS CHANGED")) return "changed-host-key";
  if (errorOutput.includes("Host key verification failed")) return "unknown-host-key";
  const isRefused = /Permission denied \(|Too many authentication failures/.test(errorOutput);
  return isRefused ? "login-refused" : "unreachable";
}

/** sudo also prints mere warnings, such as that it cannot resolve the host name. */
function needsRoot(errorOutput: string): boolean {
  return /password is required|authentication is required|sudoers|sudo: (command )?not found|must have a tty|afraid/i.test(
    errorOutput,
  );
}

function loginArguments({ user, host, port }: SshDestination): readonly string[] {
  return [...(port === null ? [] : ["-p", String(port)]), user === null ? host : `${user}@${host}`];
}
