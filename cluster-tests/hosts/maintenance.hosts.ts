/** Upgrades and reboots three stock servers with one command each, while they serve requests. */
import { readFile, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { shoalVersion } from "../../src/lib/version.ts";
import { must, programs, run, until } from "../lib/command.ts";
import { currentPackage, earlierPackage, layeredImage } from "./artifacts.ts";
import { eventually, Guest, once, removeGuests, storage } from "./guest.ts";
import { installPackage, ufwCommands, webPort } from "./steps.ts";

const lastRelease = "f9684651";
const requestIntervalMs = 1_000;
const requestMsMax = 30_000;
const commandMsMax = 3_000_000;
const readBootId = "cat /proc/sys/kernel/random/boot_id";

beforeAll(removeGuests);
afterAll(removeGuests);

/** Returns three managers of the last release, or those that an earlier run has kept. */
const createSwarm = once(async () => {
  const [file, image] = [await earlierPackage(lastRelease), await layeredImage("web:1", 1)];
  const guests = await Promise.all([1, 2, 3].map((number) => Guest.boot(`hosts-fleet-${number}`)));
  const [first] = guests as [Guest];
  if ((await first.attempt("test -e /usr/bin/shoal")).code === 0) return guests;
  // Emulated guests stall for seconds while they unpack a package.
  const settings = `mkdir -p /etc/shoal; echo '{"slowdown": 10}' > /etc/shoal/daemon.json`;
  await Promise.all(
    guests.map(async (guest) => {
      await guest.sh([settings, ...ufwCommands].join("; "));
      await installPackage(guest, file);
    }),
  );
  await first.sh("shoal swarm init");
  const token = await first.sh("shoal swarm join-token -q manager");
  for (const guest of guests.slice(1)) {
    await guest.sh(`shoal swarm join --token ${token} ${first.address}:2377`);
  }
  await first.pipe(image, "shoal load");
  const command = "sh -c 'mkdir -p /www; echo hello > /www/index.html; exec httpd -f -h /www'";
  const flags = `--name web --replicas 3 --init -p ${webPort}:80 --label shoal.ready=tcp://:80`;
  await first.sh(`shoal service create -q --no-resolve-image ${flags} web:1 ${command}`);
  return guests;
});

function request({ address }: Guest): Promise<void> {
  return new Promise((resolve, reject) => {
    const options = { agent: false, signal: AbortSignal.timeout(requestMsMax) };
    get(`http://${address}:${webPort}/`, options, (response) => {
      if (response.statusCode !== 200) reject(new Error(`status ${response.statusCode}`));
      response.resume().once("end", resolve).once("error", reject);
    }).once("error", reject);
  });
}

/** Requests a page from each guest, apart from those in `away`, until `stop` returns the failures. */
async function startLoad(guests: readonly Guest[]) {
  for (const guest of guests) await eventually(`the site on ${guest.name}`, () => request(guest));
  const [away, failures] = [new Set<Guest>(), [] as string[]];
  let [count, isRunning] = [0, true];
  const clients = guests.map(async (guest) => {
    for (; isRunning; await delay(requestIntervalMs)) {
      if (away.has(guest)) continue;
      count += 1;
      await request(guest).catch((error: unknown) => {
        failures.push(`${new Date().toISOString()} ${guest.name}: ${String(error)}`);
      });
    }
  });
  const stop = async () => {
    isRunning = false;
    await Promise.all(clients);
    return failures;
  };
  onTestFinished(async () => {
    process.stdout.write(`${(await stop()).length} of ${count} requests failed\n`);
  });
  return { away, stop };
}

/** Runs this checkout's command against a guest. It runs on the tester, which is much faster. */
async function shoal(guest: Guest, ...args: readonly string[]) {
  const host = await guest.forwardApi();
  return await run(join(programs, "shoal"), ["-H", host, ...args], { timeoutMs: commandMsMax });
}

async function listNodes(guest: Guest): Promise<readonly string[]> {
  const format = "{{.Hostname}} {{.Status}} {{.EngineVersion}} {{.ManagerStatus}}";
  return (await shoal(guest, "node", "ls", "--format", format)).out.trim().split("\n");
}

/** Returns the leader, and then the followers. */
async function sortByRole(guests: readonly Guest[]): Promise<[Guest, Guest, Guest]> {
  let leader = "";
  await eventually("three managers", async () => {
    const nodes = await listNodes(guests[0] as Guest);
    expect(nodes.filter((line) => / Ready .* (Leader|Reachable)$/.test(line))).toHaveLength(3);
    leader = nodes.find((line) => line.endsWith("Leader"))?.split(" ")[0] ?? "";
  });
  const rank = ({ name }: Guest) => Number(name !== leader);
  return guests.toSorted((a, b) => rank(a) - rank(b)) as [Guest, Guest, Guest];
}

const killDaemon = (guest: Guest) => guest.sh("systemctl kill --kill-whom=main -s KILL shoal");

test("maintenance: one command upgrades the last release, although the leader is killed", async () => {
  const [file, guests] = await Promise.all([currentPackage(), createSwarm()]);
  const [leader, follower, operator] = await sortByRole(guests);
  const load = await startLoad(guests);

  const logFile = join(storage, "upgrade.log");
  await writeFile(logFile, "");
  const args = ["swarm", "upgrade", "--package", file, "--timeout", "20m"];
  const command = [join(programs, "shoal"), "-H", await operator.forwardApi(), ...args];
  let hasEnded = false;
  const upgrade = run("sh", ["-c", 'exec "$@" > "$0" 2>&1', logFile, ...command], {
    timeoutMs: commandMsMax,
  }).finally(() => {
    hasEnded = true;
  });
  const awaitLine = (text: string) =>
    until(
      text,
      async () => hasEnded || (await readFile(logFile, "utf8")).includes(text) || null,
      commandMsMax,
    );
  await awaitLine(`[1/3] Upgrading ${follower.name}`);
  const second = await shoal(leader, ...args);
  await awaitLine("[2/3]");
  await killDaemon(leader);
  const { code } = await upgrade;
  const log = await readFile(logFile, "utf8");
  process.stdout.write(log);

  expect([code, log]).toEqual([0, expect.stringMatching(/All nodes run .*\n$/)]);
  expect([second.code, second.err]).toEqual([1, expect.stringContaining("Another command")]);
  expect(await listNodes(operator)).toEqual(
    guests.map(({ name }) => expect.stringContaining(`${name} Ready ${shoalVersion}`)),
  );
  expect(await load.stop()).toEqual([]);
  expect((await shoal(operator, "service", "ls", "--format", "{{.Name}}")).out).toBe("web\n");
  expect((await shoal(operator, "swarm", "upgrade", "--status")).out).toMatch(
    /^No upgrade is in progress/,
  );
  for (const guest of guests) expect(await guest.sh("ls /var/tmp")).not.toContain("shoal-upgrade");
});

test("maintenance: the window and a command reboot every node, although the leader is killed", async () => {
  const guests = await createSwarm();
  const [leader, follower, operator] = await sortByRole(guests);
  const before = await Promise.all(guests.map((guest) => guest.sh(readBootId)));
  const load = await startLoad(guests);
  const awaitStatus = (pattern: RegExp) =>
    eventually(`${pattern}`, async () => {
      expect((await shoal(operator, "node", "reboot", "--status")).out).toMatch(pattern);
    });

  await follower.sh("touch /run/reboot-required");
  await awaitStatus(new RegExp(`${follower.name} +no reboot window is set`));
  load.away.add(follower);
  await shoal(operator, "swarm", "update", "--reboot-window", "00:00-24:00");
  await awaitStatus(/is recovering/);
  await killDaemon(leader);
  await awaitStatus(/No node requires a reboot/);
  load.away.delete(follower);

  for (const [guest, from] of [
    [leader, operator],
    [operator, follower],
  ] as const) {
    await sortByRole(guests);
    load.away.add(guest);
    const { code, out, err } = await shoal(from, "node", "reboot", guest.name);
    process.stdout.write(out + err);
    expect(code).toBe(0);
    load.away.delete(guest);
  }
  for (const guest of guests) expect(before).not.toContain(await guest.sh(readBootId));
  expect(await load.stop()).toEqual([]);
});

test("maintenance: a package whose daemon does not start affects one node", async () => {
  const [file, guests] = await Promise.all([currentPackage(), createSwarm()]);
  const broken = join(storage, "cache", "broken.deb");
  const spoil = `tree=$(mktemp -d); trap 'rm -rf "$tree"' EXIT; dpkg-deb -R "$0" "$tree"
sed -i 's/^Version: .*/Version: 99.0.0/' "$tree/DEBIAN/control"
printf '#!/bin/sh\\necho "this build is broken" >&2; exit 1\\n' > "$tree/usr/lib/shoal/bin/shoald"
chmod 755 "$tree"; dpkg-deb --build -Zgzip -z1 "$tree" "$1"`;
  await must("sh", ["-ec", spoil, file, broken], { timeoutMs: 300_000 });
  const [leader, follower, operator] = await sortByRole(guests);
  const load = await startLoad(guests);

  const { code, out, err } = await shoal(
    operator,
    "swarm",
    "upgrade",
    "--package",
    broken,
    "--timeout",
    "6m",
  );
  process.stdout.write(out + err);
  expect([code, err]).toEqual([
    1,
    expect.stringMatching(`stopped at node ${follower.name}: .*has not started with 99.0.0`),
  ]);
  const advised = /"(journalctl .*?)"/.exec(err)?.[1] ?? "false";
  expect(await follower.sh(advised)).toContain("this build is broken");
  for (const guest of [leader, operator]) {
    expect(await guest.sh("dpkg-query -W shoal")).not.toContain("99.0.0");
  }
  expect((await shoal(operator, "swarm", "upgrade", "--status")).out).toContain("has stopped");
  expect((await shoal(operator, "node", "reboot", leader.name)).err).toContain("an upgrade");
  expect((await shoal(operator, "swarm", "upgrade", "--abort")).out).toContain("is aborted");
  expect(await load.stop()).toEqual([]);
});
