/** Runs Debian's docker-registry on the host, where the machines of a swarm reach it. */
import { type ChildProcess, spawn } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { hashSync } from "bcryptjs";
import { until } from "./command.ts";
import type { Swarm } from "./swarm.ts";

/** Resolves when the registry answers at `host`. With a password, it admits only the user `ci`. */
export async function startRegistry(
  swarm: Swarm,
  host: string,
  password?: string,
): Promise<ChildProcess> {
  const auth = { htpasswd: { realm: "test", path: join(swarm.storage, "htpasswd") } };
  const config = {
    version: "0.1",
    storage: { filesystem: { rootdirectory: join(swarm.storage, "registry") } },
    http: { addr: host },
    ...(password !== undefined && { auth }),
  };
  if (password !== undefined) await setRegistryPassword(swarm, password);
  const file = join(swarm.storage, "registry.yml");
  await writeFile(file, JSON.stringify(config));
  const registry = spawn("docker-registry", ["serve", file], { stdio: "ignore" });
  try {
    await until("the registry", () => fetch(`http://${host}/v2/`));
  } catch (error) {
    registry.kill("SIGKILL");
    throw error;
  }
  return registry;
}

export function setRegistryPassword(swarm: Swarm, password: string): Promise<void> {
  return writeFile(join(swarm.storage, "htpasswd"), `ci:${hashSync(password, 4)}\n`);
}
