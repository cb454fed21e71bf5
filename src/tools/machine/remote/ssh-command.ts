/** Builds ssh(1) command lines for machines, and manages client and host keys. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { runOrThrow } from "../process.ts";

export interface SshTarget {
  readonly address: string;
  readonly port: number;
  readonly user: string;
  readonly keyFile: string | null;
  /** The known_hosts file with the pinned host key. */
  readonly knownHosts: string;
}

/** The SSH connection timeout. */
const connectTimeoutSeconds = 30;

/**
 * Returns the ssh command line that runs `argv` on the target, with each argument quoted. The
 * user's SSH configuration is ignored.
 */
export function sshCommand(
  target: SshTarget,
  argv: readonly string[],
  tty: boolean,
): readonly string[] {
  return [
    ...["ssh", tty ? "-tt" : "-T", "-p", String(target.port), ...sshOptions(target)],
    ...[`${target.user}@${target.address}`, "--", argv.map(shellQuote).join(" ")],
  ];
}

/** Returns the options for ssh and sshfs, which pin the host key and set timeouts. */
export function sshOptions(target: SshTarget): readonly string[] {
  const options = [
    ...["StrictHostKeyChecking=yes", `UserKnownHostsFile=${target.knownHosts}`],
    ...["GlobalKnownHostsFile=/dev/null", "BatchMode=yes", "LogLevel=ERROR"],
    ...[`ConnectTimeout=${connectTimeoutSeconds}`, "ServerAliveInterval=15"],
    ...(target.keyFile === null ? [] : ["IdentitiesOnly=yes", `IdentityFile=${target.keyFile}`]),
  ];
  return ["-F", "/dev/null", ...options.flatMap((option) => ["-o", option])];
}

/** Formats a line of a known_hosts file. */
export function knownHostsLine(address: string, port: number, publicKey: string): string {
  const [type = "", key = ""] = publicKey.trim().split(/\s+/);
  return `${port === 22 ? address : `[${address}]:${port}`} ${type} ${key}\n`;
}

/** Creates the key pair FILE and FILE.pub unless it exists. Returns the public key. */
export async function ensureKey(file: string, comment: string): Promise<string> {
  if (!existsSync(`${file}.pub`)) {
    const args = ["-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", file];
    // Remove any private key that an interrupted call left without its public key.
    await runOrThrow(`creating key ${file}`, [
      ...["sh", "-c", 'rm -f "$1"; shift; exec "$@"', "sh", file],
      ...["ssh-keygen", ...args],
    ]);
  }
  return await readFile(`${file}.pub`, "utf8");
}
