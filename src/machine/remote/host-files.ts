/** Files for a host with a system of its own: certificates for its API, and the command line of its shoald. */
import { copyFile, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { MachineRecord } from "../record.ts";
import { shellQuote } from "../shell-quote.ts";
import { ensureClient, issueServer, type ServerNames } from "./certificates.ts";

/** Where the files are on the host. */
export const hostFolder = "/etc/shoal/machine";
export const defaultApiPort = 2376;

/** Writes the files below `root` as they are to be below / on the host. */
export async function writeHostFiles(
  root: string,
  certificates: string,
  machine: MachineRecord,
  server: ServerNames,
): Promise<void> {
  const folder = join(root, hostFolder);
  await mkdir(folder, { recursive: true, mode: 0o755 });
  await ensureClient(certificates);
  await copyFile(join(certificates, "ca.pem"), join(folder, "ca.pem"));
  await issueServer(certificates, folder, server);
  await writeFile(join(folder, "daemon"), daemonScript(machine));
}

/** Becomes shoald; its argument is the address of the API for programs on the host. */
export function daemonScript(machine: MachineRecord): string {
  const words = [
    ...machine.daemonEnvironment,
    "shoald",
    ...["-H", `tcp://0.0.0.0:${machine.host?.apiPort ?? defaultApiPort}`],
    ...[`--tlscacert=${hostFolder}/ca.pem`, `--tlscert=${hostFolder}/server.pem`],
    `--tlskey=${hostFolder}/server-key.pem`,
    ...machine.daemonArguments,
  ];
  return `exec env ${words.map(shellQuote).join(" ")} -H "$1"\n`;
}
