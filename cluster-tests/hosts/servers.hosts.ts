/**
 * Tests Shoal on two stock Debian servers with ufw enabled, from package installation to removal.
 * Each test prepares what it needs, so `script/test hosts PART` can run it alone. PART is the word
 * before the colon in the test's title.
 */
import { once as nextEvent } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parse, stringify } from "yaml";
import { Visitors } from "../lib/visitors.ts";
import { currentPackage, layeredImage, sha256 } from "./artifacts.ts";
import { eventually, Guest, once, removeGuests, storage, testerAddress } from "./guest.ts";
import {
  deployStack,
  get,
  installDockerCommand,
  installPackage,
  loadAppImage,
  runningContainers,
  ufwCommands,
  untilStackAnswers,
  webPort,
} from "./steps.ts";

/** Serves the package to cloud-init. Any other path returns the client's address. */
const server = createServer(async (request, response) => {
  const isPackage = request.url === "/shoal.deb";
  response.end(isPackage ? await readFile(await currentPackage()) : request.socket.remoteAddress);
});

beforeAll(removeGuests);
afterAll(async () => {
  server.close();
  await removeGuests();
});

const bare = once(async () => {
  const [guest] = await Promise.all([Guest.boot("hosts-manager"), currentPackage()]);
  await guest.sh(ufwCommands.join("; "));
  return guest;
});

const installed = once(async () => {
  const guest = await bare();
  await installDockerCommand(guest);
  await installPackage(guest, await currentPackage());
  return guest;
});

const withImage = once(async () => {
  const guest = await installed();
  await loadAppImage(guest);
  return guest;
});

const manager = once(async () => {
  const guest = await installed();
  await guest.sh("docker node ls || docker swarm init");
  return guest;
});

/** The test host's address exists only while a guest exists. */
const serverUrl = once(async () => {
  await installed();
  await nextEvent(server.listen(0, testerAddress), "listening");
  return `http://${testerAddress}:${(server.address() as AddressInfo).port}`;
});

const worker = once(async () => {
  const digest = sha256(await readFile(await currentPackage()));
  const source = `--package-url ${await serverUrl()}/shoal.deb --package-sha256 ${digest}`;
  const printed = await (await manager()).sh(
    `shoal swarm join-token create --format cloud-init ${source} worker`,
  );
  // The operator's firewall is enabled before the printed commands run.
  const settings = parse(printed) as { runcmd: unknown[] };
  settings.runcmd.unshift(...ufwCommands);
  const file = join(storage, "user-data");
  await writeFile(file, `#cloud-config\n${stringify(settings)}`, { mode: 0o600 });
  const guest = await Guest.boot("hosts-worker", "--user-data", file);
  await installDockerCommand(guest);
  await eventually("the worker to join", async () => {
    const nodes = await (await manager()).sh("docker node ls --format '{{.Hostname}} {{.Status}}'");
    expect(nodes).toContain("hosts-worker Ready");
  });
  return guest;
});

const stack = once(async () => {
  await manager();
  const guests = await Promise.all([withImage(), worker()]);
  await loadAppImage(guests[1]);
  await deployStack(...guests);
  return guests;
});

test("doctor: it runs from the unpacked package and accepts a bare server", async () => {
  const guest = await bare();
  await guest.pipe(await currentPackage(), "dpkg-deb --extract /dev/stdin /tmp/unpacked");
  const checks = await doctor(guest, "/tmp/unpacked/usr/bin/shoal");
  expect(checks.filter(({ Status }) => /failed|skipped/.test(Status))).toEqual([]);
  await guest.sh("rm -r /tmp/unpacked");
});

test("install: the package starts the service on a stock server, and docker ps works", async () => {
  const guest = await installed();
  expect(await guest.sh("cat /proc/1/comm; stat -fc %T /sys/fs/cgroup")).toBe("systemd\ncgroup2fs");
  expect(await guest.sh("dpkg -S /boot/vmlinuz-$(uname -r)")).toMatch(/^linux-image-/);
  expect(await guest.sh("ufw status")).toContain("Status: active");
  expect((await guest.attempt("command -v node")).out).toBe("");

  expect(await guest.sh("systemctl is-enabled shoal; systemctl is-active shoal")).toBe(
    "enabled\nactive",
  );
  expect(await guest.sh("docker ps")).toMatch(/^CONTAINER ID/);
  const daemon = "/proc/$(systemctl show --value -p MainPID shoal)";
  expect(await guest.sh(`cat ${daemon}/oom_score_adj`)).toBe("-500");
  expect(await guest.sh(`readlink ${daemon}/exe`)).toBe("/usr/lib/shoal/bin/node");
  expect(await guest.sh("systemd-analyze verify --man=no /lib/systemd/system/shoal* 2>&1")).toBe(
    "",
  );
});

test("cloud-init: a second server installs the package and joins from user data", async () => {
  const guest = await worker();
  expect(await guest.sh("cloud-init status --long")).toMatch(/status: done.*DataSourceNoCloud/s);
  expect(await guest.sh("ufw status")).toContain("Status: active");
  expect(await guest.sh("ls /etc/shoal")).toBe("daemon.json");
});

test("stack: PostgreSQL and a service that mounts the socket respond on both nodes", async () => {
  const [first, second] = await stack();
  const services = await first.sh("docker stack services --format '{{.Name}} {{.Replicas}}' shop");
  expect(services.split("\n").sort()).toEqual(["shop_agent 2/2", "shop_db 1/1", "shop_web 2/2"]);
  await expectEgress(second);
});

test("restart: containers survive a restart of the service and a reload of systemd", async () => {
  const guests = await stack();
  const [guest] = guests;
  const before = await runningContainers(guest);
  await guest.sh("systemctl daemon-reload; systemctl restart systemd-networkd shoal; ufw reload");
  await untilStackAnswers(guests);
  expect(await runningContainers(guest)).toEqual(before);
});

test("apparmor: a container runs under the default profile", async () => {
  const guest = await withImage();
  const profile = (flags: string): Promise<string> =>
    guest.sh(`docker run --rm ${flags} app cat /proc/self/attr/current`);
  expect(await guest.sh("docker info -f '{{.SecurityOptions}}'")).toContain("name=apparmor");
  expect(await profile("")).toMatch(/^\S+-default \(enforce\)$/);
  expect(await profile("--security-opt apparmor=unconfined")).toBe("unconfined");
  // With this capability, only AppArmor prevents the mount.
  const mount = (flags: string) =>
    guest.attempt(`docker run --rm --cap-add SYS_ADMIN ${flags} app mount -t tmpfs none /tmp`);
  expect((await mount("")).err).toMatch(/permission denied/i);
  expect((await mount("--security-opt apparmor=unconfined")).code).toBe(0);
});

test("journald: the journal has a container's lines with Docker's fields", async () => {
  const guest = await withImage();
  const flags = "--name journaled --log-driver journald --log-opt tag=shop";
  await guest.sh(`docker run ${flags} app sh -c 'echo one; sleep 1; echo two >&2'`);
  await eventually("the lines to be in the journal", async () => {
    const text = await guest.sh("journalctl -o json CONTAINER_NAME=journaled");
    expect(text.split("\n").map((line) => JSON.parse(line))).toMatchObject([
      { MESSAGE: "one", PRIORITY: "6", SYSLOG_IDENTIFIER: "shop", IMAGE_NAME: "app" },
      { MESSAGE: "two", PRIORITY: "3" },
    ]);
  });
  expect(await guest.sh("docker logs journaled 2>/dev/null; docker rm journaled")).toBe(
    "one\njournaled",
  );
  // Without an address, the syslog driver writes to /dev/log.
  await guest.sh("docker run --rm --log-driver syslog --log-opt tag=local app echo three");
  await eventually("the syslog line to be in the journal", async () => {
    expect(await guest.sh("journalctl -o cat -t local")).toBe("three");
  });
});

test("layers: an image of 120 layers starts", async () => {
  const guest = await installed();
  await guest.pipe(await layeredImage("deep:latest", 120), "docker load");
  expect(await guest.sh("docker image inspect -f '{{len .RootFS.Layers}}' deep")).toBe("120");
  expect(await guest.sh("docker run --rm deep sh -c 'ls /layers | wc -l'")).toBe("119");
});

test("neighbours: the thresholds of the neighbour table are raised", async () => {
  for (const guest of await stack()) {
    const thresholds = await guest.sh("cat /proc/sys/net/ipv4/neigh/default/gc_thresh[123]");
    expect(thresholds).toBe("8192\n49152\n65536");
  }
});

test("doctor: its findings match the host, and its suggested fix opens a blocked port", async () => {
  const guest = await manager();
  const healthy = await doctor(guest);
  expect(healthy.filter(({ Status }) => /failed|skipped/.test(Status))).toEqual([]);
  expect(await accepts(guest.address, 2377)).toBe(true);
  const isSynchronized = (await guest.sh("timedatectl show --value -p NTPSynchronized")) === "yes";
  expect(healthy.find(({ Check }) => Check === "clock")?.Status === "ok").toBe(isSynchronized);

  await guest.sh("ufw delete allow 2377/tcp");
  try {
    expect(await accepts(guest.address, 2377)).toBe(false);
    const findings = (await doctor(guest)).filter(
      ({ Check, Status }) => Check.startsWith("firewall") && Status !== "ok",
    );
    expect(findings.map(({ Message }) => Message).join()).toContain("2377");
    const remedy = findings.flatMap(({ Commands }) => Commands).join("\n");
    await guest.sh(remedy.replaceAll("NODE_SUBNET", `${testerAddress}/32`));
    expect(await accepts(guest.address, 2377)).toBe(true);
    const statuses = (checks: readonly Check[]) => checks.map((one) => [one.Check, one.Status]);
    expect(statuses(await doctor(guest))).toEqual(statuses(healthy));
  } finally {
    await guest.sh("ufw allow 2377/tcp");
  }
});

test("reboot: no request to the other node fails, and PostgreSQL shuts down cleanly", async () => {
  const [first, second] = await stack();
  const database = await second.sh("docker ps -q -f name=shop_db");
  const visitors = new Visitors([first.address], webPort, 2, 250);
  let visits: Awaited<ReturnType<Visitors["leave"]>>;
  try {
    await second.reboot();
    await untilStackAnswers([first, second]);
  } finally {
    visits = await visitors.leave();
  }
  expect.soft(visits).toMatchObject({ failed: 0, firstFailure: null });
  expect(visits.asked).toBeGreaterThan(20);
  expect(await second.sh(`docker logs ${database} 2>&1`)).toMatch(
    /received fast shutdown request.*database system is shut down/s,
  );
  const log = await second.sh("docker logs $(docker ps -q -f name=shop_db) 2>&1");
  expect(log).toContain("database system was shut down at");
  expect(await second.sh("ufw status")).toContain("Status: active");
  expect(await second.sh("systemctl --failed --plain --no-legend")).toBe("");
});

test("firewalld: ports work with firewalld instead of ufw, even after a reload", async () => {
  const guests = await stack();
  const [, guest] = guests;
  await guest.sh("ufw disable; systemctl enable --now firewalld");
  await guest.sh("firewall-cmd --permanent --add-port=2377/tcp --add-port=4789/udp");
  const serve = "--init app sh -c 'echo hello > /www/index.html; exec httpd -f -h /www -p $0'";
  await guest.sh(`docker run -d --name published -p 8082:80 ${serve} 80`);
  await guest.sh(`docker run -d --name unpublished --network host ${serve} 8083`);
  await guest.sh("firewall-cmd --reload");

  await untilStackAnswers(guests);
  await eventually("the container's published port", async () => {
    expect(await get(guest.address, 8082, "/")).toBe("hello");
  });
  // A published port needs no zone, so it can work before Shoal has assigned its interfaces to one.
  await eventually("connections from containers", () => expectEgress(guest));
  // The firewall still blocks the host's own ports.
  expect(await guest.sh("curl -fsS http://127.0.0.1:8083/")).toBe("hello");
  expect(await accepts(guest.address, 8083)).toBe(false);
  expect((await doctor(guest)).filter(({ Status }) => Status === "failed")).toEqual([]);
  await guest.sh("docker rm -f published unpublished");
});

test("remove: removing the package stops the service and keeps containers and data", async () => {
  const guest = await withImage();
  await guest.sh("docker run -d --init --name kept -v kept:/kept app sleep 86400");
  await guest.sh("docker exec kept sh -c 'echo data > /kept/file'");
  const pid = await guest.sh("docker inspect -f '{{.State.Pid}}' kept");
  const daemon = await guest.sh("systemctl show --value -p MainPID shoal");

  await guest.sh("DEBIAN_FRONTEND=noninteractive apt-get remove --yes shoal");
  expect((await guest.attempt("systemctl is-active shoal.service shoal.socket")).out).toBe(
    "inactive\ninactive\n",
  );
  await guest.sh("DEBIAN_FRONTEND=noninteractive apt-get purge --yes shoal");
  expect((await guest.attempt(`ls -d /proc/${daemon} /proc/${pid}`)).out).toBe(`/proc/${pid}\n`);
  expect(await guest.sh("cat /var/lib/shoal/volumes/kept/_data/file")).toBe("data");
  expect(await guest.sh("find /etc/systemd /usr/lib -maxdepth 3 -name 'shoal*'")).toBe("");

  await installPackage(guest, await currentPackage());
  expect(await guest.sh("docker inspect -f '{{.State.Pid}}' kept")).toBe(pid);
  expect(await guest.sh("docker exec kept cat /kept/file")).toBe("data");
  await guest.sh("docker rm -f kept");
});

interface Check {
  readonly Check: string;
  readonly Status: string;
  readonly Message: string;
  readonly Commands: readonly string[];
}

async function doctor(guest: Guest, shoal = "shoal"): Promise<readonly Check[]> {
  const { code, out } = await guest.attempt(`${shoal} doctor --format json`);
  const checks = JSON.parse(out) as readonly Check[];
  expect(code).toBe(checks.some(({ Status }) => Status === "failed") ? 1 : 0);
  return checks;
}

/** Checks that a container on the default bridge and a task reach another machine, with the node's address as their source. */
async function expectEgress(guest: Guest): Promise<void> {
  const wget = `wget -qO- ${await serverUrl()}/address`;
  expect(await guest.sh(`docker run --rm app timeout 30 ${wget}`)).toBe(guest.address);
  const task = "$(docker ps -q -f name=shop_web)";
  expect(await guest.sh(`docker exec ${task} timeout 30 ${wget}`)).toBe(guest.address);
}

/** Returns true if the port accepts a connection from the test host. */
async function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port });
  const connected = nextEvent(socket, "connect", { signal: AbortSignal.timeout(5_000) });
  return await connected
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
