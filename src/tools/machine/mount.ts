/** Implements `shoal machine mount`, which mounts a machine's directory on this host. */
import { mkdir } from "node:fs/promises";
import { resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import { run, runOrThrow } from "./process.ts";
import type { Machines } from "./provision.ts";
import { sshOptions } from "./remote/ssh-command.ts";

/** The directories that are private to a netns machine. It shares all other files with the host. */
const privateDirectories = /^\/(run|var\/run|dev\/shm|proc)(\/|$)/;

/** Mounts the machine's `path` at the local `directory`, which is created if necessary. */
export async function mountDirectory(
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
  const operation = `mounting ${name}:${path} at ${directory}`;
  const target = driver.ssh?.(record);
  if (target === undefined) {
    const source = resolve("/root", path);
    if (privateDirectories.test(source)) {
      throw failure(
        "failed-precondition",
        `${operation}: the ${driver.name} driver shares this host's files, but ${source} is private to the machine; copy it with "shoal machine scp"`,
      );
    }
    await mkdir(directory, { recursive: true });
    await runOrThrow(operation, ["mount", "--bind", source, directory]);
    return;
  }
  if ((await run(["sh", "-c", "command -v sshfs"])).code !== 0) {
    throw failure(
      "failed-precondition",
      "You must have a copy of the sshfs binary locally to use the mount feature: install sshfs",
    );
  }
  await mkdir(directory, { recursive: true });
  await runOrThrow(operation, [
    ...["sshfs", ...sshOptions(target), "-p", String(target.port), "-o", "reconnect"],
    ...[
      `${target.user}@${target.address.includes(":") ? `[${target.address}]` : target.address}:${path}`,
      directory,
    ],
  ]);
}

/** Unmounts a directory that mountDirectory mounted. */
export async function unmountDirectory(directory: string): Promise<void> {
  await runOrThrow(`unmounting ${directory}`, ["umount", directory]);
}
