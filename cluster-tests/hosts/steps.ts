/** The steps that an operator takes on a server, and the requests that show whether the stack works. */
import { join } from "node:path";
import { expect } from "vitest";
import { checkout, must } from "../lib/command.ts";
import { appImage } from "./artifacts.ts";
import { eventually, type Guest } from "./guest.ts";

export const webPort = 8080;
const agentPort = 8081;

/** The ufw commands of the manual. As with Docker, published ports need no rule. */
export const ufwCommands: readonly string[] = [
  "ufw allow 22/tcp",
  "ufw allow 2377/tcp",
  "ufw allow 4789/udp",
  "ufw --force enable",
];

/** Copies the host's Docker CLI, because Debian 12 packages it only together with dockerd. */
export async function installDockerCommand(guest: Guest): Promise<void> {
  const docker = await must("sh", ["-c", "command -v docker"]);
  await guest.pipe(docker, "cat > /usr/local/bin/docker; chmod 755 /usr/local/bin/docker");
}

export async function installPackage(guest: Guest, file: string): Promise<void> {
  const install = "DEBIAN_FRONTEND=noninteractive apt-get install --yes --reinstall /tmp/shoal.deb";
  await guest.pipe(file, `cat > /tmp/shoal.deb; ${install}; rm /tmp/shoal.deb`);
}

export async function loadAppImage(guest: Guest): Promise<void> {
  await guest.pipe(await appImage(), "docker load");
}

/** Deploys stack.yml as "shop" and waits until it responds on both nodes. */
export async function deployStack(manager: Guest, worker: Guest): Promise<void> {
  const file = join(checkout, "cluster-tests/hosts/stack.yml");
  await manager.pipe(file, "docker stack deploy --detach --resolve-image never -c - shop");
  await untilStackAnswers([manager, worker]);
}

/** Waits until each node's published ports reach the web tasks of all nodes, the database and the node's own Engine API. */
export async function untilStackAnswers(guests: readonly Guest[]): Promise<void> {
  for (const { name, address } of guests) {
    const unseen = new Set(guests.map((guest) => guest.name));
    await eventually(`${name} to balance requests over all nodes`, async () => {
      unseen.delete(await get(address, webPort, "/"));
      expect([...unseen]).toEqual([]);
    });
    await eventually(`a database query through ${name}`, async () => {
      // Consecutive connections go to different web tasks.
      for (const _ of guests) expect(await get(address, webPort, "/cgi-bin/database")).toBe("42");
    });
    await eventually(`the task on ${name} to use the mounted socket`, async () => {
      expect(await get(address, agentPort, "/cgi-bin/engine")).toContain(`"Name":"${name}"`);
    });
  }
}

/** Requests a page on a new connection. */
export async function get(address: string, port: number, path: string): Promise<string> {
  const flags = ["--silent", "--show-error", "--fail", "--noproxy", "*", "--connect-timeout", "5"];
  return await must("curl", [...flags, "--max-time", "30", `http://${address}:${port}${path}`]);
}

/** Returns one line for each running container. A line changes if its container restarts. */
export async function runningContainers(guest: Guest): Promise<readonly string[]> {
  const format = "{{.Name}} {{.State.Pid}} {{.State.StartedAt}} {{.RestartCount}}";
  return (await guest.sh(`docker inspect -f '${format}' $(docker ps -q)`)).split("\n").sort();
}
