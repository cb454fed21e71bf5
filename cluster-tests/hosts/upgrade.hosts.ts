/** Upgrades a swarm of two stock Debian servers with ufw from the package of the previous release. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { must } from "../lib/command.ts";
import { currentPackage, hostPath, previousPackage, previousRelease } from "./artifacts.ts";
import { eventually, Guest, removeGuests } from "./guest.ts";
import {
  deployStack,
  get,
  installDockerCommand,
  installPackage,
  loadAppImage,
  runningContainers,
  ufwCommands,
  untilStackAnswers,
} from "./steps.ts";

beforeAll(removeGuests);
afterAll(removeGuests);

/** The previous release needs Node.js, rules for forwarded traffic, a manual start and a manual link to its socket. */
async function previousServer(name: string): Promise<Guest> {
  const [guest, file] = await Promise.all([Guest.boot(name), previousPackage()]);
  const forwarding = ["ufw route allow in on shoal+", "ufw route allow out on shoal+"];
  await guest.sh([...forwarding, ...ufwCommands].join("; "));
  const node = await must("sh", ["-c", "command -v node"], { env: { PATH: hostPath } });
  await guest.pipe(node, "cat > /usr/local/bin/node; chmod 755 /usr/local/bin/node");
  await installDockerCommand(guest);
  await installPackage(guest, file);
  await guest.sh("systemctl enable --now shoal; ln -s /run/shoal/shoal.sock /var/run/docker.sock");
  await loadAppImage(guest);
  return guest;
}

/** Starts a container that serves "hello" on a published port. */
async function serve(guest: Guest, port: number): Promise<void> {
  const command = "sh -c 'echo hello > /www/index.html; exec httpd -f -h /www'";
  await guest.sh(`docker run -d --init --restart always -p ${port}:80 app ${command}`);
}

test(`upgrade: no container restarts during an upgrade from ${previousRelease}`, async () => {
  const file = await currentPackage();
  const guests = await Promise.all([previousServer("hosts-old-1"), previousServer("hosts-old-2")]);
  const [manager, worker] = guests;
  await manager.sh("docker swarm init --dispatcher-heartbeat 20s");
  const token = await manager.sh("docker swarm join-token -q worker");
  await worker.sh(`docker swarm join --token ${token} ${manager.address}:2377`);
  await serve(worker, 8082);
  await deployStack(manager, worker);
  const before = await Promise.all(guests.map(runningContainers));
  expect(before.map((containers) => containers.length)).toEqual([2, 4]);

  for (const guest of guests) {
    await installPackage(guest, file);
    const daemon = "/proc/$(systemctl show --value -p MainPID shoal)";
    expect(await guest.sh(`readlink ${daemon}/exe`)).toBe("/usr/lib/shoal/bin/node");
    expect(await guest.sh("systemctl is-enabled shoal")).toBe("enabled");
    await eventually("both nodes to be ready", async () => {
      expect(await manager.sh("docker node ls --format '{{.Status}}'")).toBe("Ready\nReady");
    });
    await untilStackAnswers(guests);
  }
  expect(await get(worker.address, 8082, "/")).toBe("hello");
  expect(await Promise.all(guests.map(runningContainers))).toEqual(before);

  // New containers work alongside the old ones.
  await serve(worker, 8083);
  await eventually("a new container's port", () => get(worker.address, 8083, "/"));

  // The first reboot after the upgrade gracefully stops the containers of the previous release.
  const database = await worker.sh("docker ps -q -f name=shop_db");
  await worker.reboot();
  await untilStackAnswers(guests);
  expect(await worker.sh(`docker logs ${database} 2>&1`)).toMatch(
    /received fast shutdown request.*database system is shut down/s,
  );
  await eventually("the restart policy", () => get(worker.address, 8082, "/"));
});
