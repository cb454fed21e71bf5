/**
 * Generates the files for a machine with its own operating system: the API certificates and the
 * script that starts shoald.
 */
import { copyFile, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { shellQuote } from "../../../lib/shell-quote.ts";
import type { MachineRecord } from "../record.ts";
import {
  ensureClientCertificates,
  issueServerCertificate,
  type ServerNames,
} from "./certificates.ts";

/** The directory of these files on the machine. */
export const hostDirectory = "/etc/shoal/machine";
export const defaultApiPort = 2376;

/** Writes the files into `root`, which mirrors the machine's root directory. */
export async function writeHostFiles(
  root: string,
  certificates: string,
  machine: MachineRecord,
  server: ServerNames,
): Promise<void> {
  const directory = join(root, hostDirectory);
  await mkdir(directory, { recursive: true, mode: 0o755 });
  await ensureClientCertificates(certificates);
  await copyFile(join(certificates, "ca.pem"), join(directory, "ca.pem"));
  await issueServerCertificate(certificates, directory, server);
  await writeFile(join(directory, "daemon"), daemonScript(machine));
}

/**
 * Returns a script that executes shoald. Its argument is the API address for local clients on the
 * machine.
 */
export function daemonScript(machine: MachineRecord): string {
  const listenHost = machine.behind === "ipv6-only" ? "[::]" : "0.0.0.0";
  const args = [
    ...machine.daemonEnvironment,
    "shoald",
    ...["-H", `tcp://${listenHost}:${machine.host?.apiPort ?? defaultApiPort}`],
    ...[`--tlscacert=${hostDirectory}/ca.pem`, `--tlscert=${hostDirectory}/server.pem`],
    `--tlskey=${hostDirectory}/server-key.pem`,
    ...machine.daemonArguments,
  ];
  return `exec env ${args.map(shellQuote).join(" ")} -H "$1"\n`;
}
