/** ssh(1) to a machine: which words it is called with, and the keys of both sides. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { runOrThrow } from "../process.ts";
import { shellQuote } from "../shell-quote.ts";

export interface SshTarget {
  readonly address: string;
  readonly port: number;
  readonly user: string;
  readonly keyFile: string | null;
  /** Holds the one host key that is accepted. */
  readonly knownHosts: string;
}

/** How long a connection may take until the host answers. */
const connectSeconds = 30;

/** Argv that runs `argv` on the target, each word as it is; the user's own settings of ssh do not count. */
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

/** Options of ssh and sshfs: the one host key that counts, and how long to wait. */
export function sshOptions(target: SshTarget): readonly string[] {
  const options = [
    ...["StrictHostKeyChecking=yes", `UserKnownHostsFile=${target.knownHosts}`],
    ...["GlobalKnownHostsFile=/dev/null", "BatchMode=yes", "LogLevel=ERROR"],
    ...[`ConnectTimeout=${connectSeconds}`, "ServerAliveInterval=15"],
    ...(target.keyFile === null ? [] : ["IdentitiesOnly=yes", `IdentityFile=${target.keyFile}`]),
  ];
  return ["-F", "/dev/null", ...options.flatMap((option) => ["-o", option])];
}

/** A line of a known_hosts file. */
export function knownHostsLine(address: string, port: number, publicKey: string): string {
  const [type = "", key = ""] = publicKey.trim().split(/\s+/);
  return `${port === 22 ? address : `[${address}]:${port}`} ${type} ${key}\n`;
}

/** Makes the key pair FILE and FILE.pub when it is not there. Answers the public key. */
export async function ensureKey(file: string, comment: string): Promise<string> {
  if (!existsSync(`${file}.pub`)) {
    const words = ["-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", file];
    // A key without its other half is from a call that was interrupted.
    await runOrThrow(`making key ${file}`, [
      ...["sh", "-c", 'rm -f "$1"; shift; exec "$@"', "sh", file],
      ...["ssh-keygen", ...words],
    ]);
  }
  return await readFile(`${file}.pub`, "utf8");
}
