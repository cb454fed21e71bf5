/** `shoal machine mount`: a machine's folder on this box. */
import { mkdir } from "node:fs/promises";
import { resolve } from "node:path";
import { failure } from "../lib/errors.ts";
import { must, run } from "./process.ts";
import type { Machines } from "./provision.ts";
import { sshOptions } from "./remote/ssh-command.ts";

/** Folders that a netns machine has for itself; all other files are the box's. */
const ownFolders = /^\/(run|var\/run|dev\/shm|proc)(\/|$)/;

/** Shows `path` of the machine at `directory` of this box, which is made when it is not there. */
export async function mountFolder(
  machines: Machines,
  name: string,
  path: string,
  directory: string,
): Promise<void> {
  const record = await machines.store.get(name);
  const driver = machines.driver(record.driver);
  if ((await driver.state(record)) !== "Running") {
    throw failure("failed-precondition", "Host is not running");
  }
  const doing = `mounting ${name}:${path} at ${directory}`;
  const target = driver.ssh?.(record);
  if (target === undefined) {
    const source = resolve("/root", path);
    if (ownFolders.test(source)) {
      throw failure(
        "failed-precondition",
        `${doing}: the ${driver.name} driver shares the files of this box, and ${source} is the machine's own; copy with "shoal machine scp"`,
      );
    }
    await mkdir(directory, { recursive: true });
    await must(doing, ["mount", "--bind", source, directory]);
    return;
  }
  if ((await run(["sh", "-c", "command -v sshfs"])).code !== 0) {
    throw failure(
      "failed-precondition",
      "You must have a copy of the sshfs binary locally to use the mount feature: install sshfs",
    );
  }
  await mkdir(directory, { recursive: true });
  await must(doing, [
    ...["sshfs", ...sshOptions(target), "-p", String(target.port), "-o", "reconnect"],
    ...[`${target.user}@${target.address}:${path}`, directory],
  ]);
}

/** Ends what mountFolder made. */
export async function unmountFolder(directory: string): Promise<void> {
  await must(`unmounting ${directory}`, ["umount", directory]);
}
