/** Installs and upgrades stock servers from a release, with the commands of the manual. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { shoalVersion } from "../../src/lib/version.ts";
import { readPage, runTutorial } from "../lib/tutorial.ts";
import { earlierPackage } from "./artifacts.ts";
import { eventually, Guest, removeGuests } from "./guest.ts";
import { createOperator } from "./operator.ts";
import {
  builtRelease,
  offerPackages,
  releaseUrl,
  serveRelease,
  stopServing,
} from "./release-server.ts";
import {
  deployStack,
  installDockerCommand,
  installPackage,
  loadAppImage,
  runningContainers,
  ufwCommands,
  untilStackAnswers,
} from "./steps.ts";

/** The last build that was called 0.1.0. */
const lastRelease = "6f0cfbd0";

beforeAll(removeGuests);
afterEach(removeGuests);
afterAll(stopServing);

async function bootGuests(prefix: string, count: number): Promise<readonly Guest[]> {
  await builtRelease();
  const guests: Guest[] = [];
  for (let number = 1; number <= count; number += 1)
    guests.push(await Guest.boot(`hosts-${prefix}-${number}`));
  await serveRelease();
  return guests;
}

/** Returns the commands of the installation page that mention a file. */
async function readCommands(file: string): Promise<string> {
  const page = await readPage("docs/reference/installation.md", { addresses: [], releaseUrl });
  const blocks = [...page.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block = ""]) => block);
  return blocks.find((block) => block.includes(file)) ?? `echo "no commands for ${file}"; false`;
}

test("tutorial: one command makes a swarm of three servers with only sshd and ufw", async () => {
  const guests = await bootGuests("new", 3);
  const { home, shell } = await createOperator();
  const key = (await readFile(join(home, ".ssh/id_ed25519.pub"), "utf8")).trim();
  const dependencies = ["restic", "rsync", "haproxy", "iputils-arping"];
  await offerPackages(guests, dependencies);
  const addUser = `useradd -m -p '*' -s /bin/bash ubuntu; echo 'ubuntu ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ubuntu`;
  await Promise.all(
    guests.map(async (guest, index) => {
      const user = index === 2 ? "ubuntu" : "root";
      await guest.sh(
        `dpkg --purge ${dependencies.join(" ")} docker-cli; ufw allow 22/tcp; ufw --force enable`,
      );
      if (user !== "root") await guest.sh(addUser);
      await guest.sh(`mkdir -p ~${user}/.ssh; echo '${key}' >> ~${user}/.ssh/authorized_keys`);
    }),
  );
  const addresses = guests.map(({ address }) => address);
  await runTutorial({ addresses, releaseUrl, imageFolder: home, shell });

  for (const guest of guests) {
    const rules = (await guest.sh("ufw status"))
      .split("\n")
      .filter((line) => /2377|4789/.test(line));
    const sources = rules.map((line) => /ALLOW +(\S+)/.exec(line)?.[1]);
    // Each peer may use TCP 2377, UDP 2377 and UDP 4789.
    expect(sources).toEqual(
      addresses.flatMap((peer) => (peer === guest.address ? [] : [peer, peer, peer])),
    );
  }
  for (const client of ["docker", `docker -H ssh://ubuntu@${addresses[2]}`]) {
    await eventually(`the nodes in "${client} node ls"`, async () => {
      const { out, err } = await shell(`${client} node ls -q | wc -l`);
      expect(out, err).toBe("3\n");
    });
  }
});

test(`apt: an upgrade from the repository takes a swarm of ${lastRelease} to this version`, async () => {
  const file = await earlierPackage(lastRelease);
  const guests = await bootGuests("apt", 3);
  const [first, second] = guests as [Guest, Guest];
  for (const guest of guests) {
    await guest.sh(ufwCommands.join("; "));
    await installDockerCommand(guest);
    await installPackage(guest, file);
    await loadAppImage(guest);
  }
  await first.sh("docker swarm init --dispatcher-heartbeat 20s");
  const token = await first.sh("docker swarm join-token -q worker");
  const join = (guest: Guest) =>
    guest.sh(`docker swarm join --token ${token} ${first.address}:2377`);
  await join(second);
  await deployStack(first, second);
  await join(guests[2] as Guest);
  await untilStackAnswers(guests);
  const before = await Promise.all(guests.map(runningContainers));
  const listNodes = () => first.sh("shoal node ls --format '{{.Status}} {{.EngineVersion}}'");

  for (const [index, guest] of guests.entries()) {
    await guest.sh(await readCommands("shoal.sources"));
    await guest.sh("DEBIAN_FRONTEND=noninteractive apt upgrade --yes");
    await eventually("the upgraded node to be ready", async () => {
      const nodes = await listNodes();
      expect(nodes.match(/^Ready /gm)).toHaveLength(guests.length);
      expect(nodes.split("\n").filter((line) => line.endsWith(shoalVersion))).toHaveLength(
        index + 1,
      );
    });
    await untilStackAnswers(guests);
  }
  expect(await Promise.all(guests.map(runningContainers))).toEqual(before);
});

/** No image of the Red Hat family is available to the tests, so Debian's dnf stands in. */
test("rpm: dnf installs, upgrades and removes the package, and containers keep running", async () => {
  const [guest] = (await bootGuests("rpm", 1)) as [Guest];
  await offerPackages([guest], ["dnf", "rpm"]);
  await guest.sh(
    "apt-get -q update; DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends install dnf rpm",
  );
  await guest.sh(`mkdir -p /etc/yum.repos.d\n${await readCommands("shoal.repo")}`);
  // Debian's own packages are not in the database of rpm, so an empty package provides their names.
  const provides =
    "glibc = 2.36, libstdc++, libatomic, systemd, util-linux, tar, findutils, iproute, iputils, haproxy, /bin/sh";
  const spec = `Name: base\nVersion: 1\nRelease: 1\nSummary: base\nLicense: none\nProvides: ${provides}\n%description\n%files`;
  await guest.sh(
    `printf '%s\\n' '${spec}' > base.spec; rpmbuild --quiet -bb base.spec; rpm --force-debian -i rpmbuild/RPMS/*/base-*.rpm`,
  );
  const dnf = (words: string) => guest.sh(`dnf --releasever 9 -y --enablerepo shoal ${words}`);
  const daemon = () => guest.sh("systemctl show --value -p MainPID shoal");

  await dnf("install shoal");
  expect(await guest.sh("systemctl is-enabled shoal; systemctl is-active shoal")).toBe(
    "enabled\nactive",
  );
  await installDockerCommand(guest);
  await loadAppImage(guest);
  await guest.sh("docker run -d app sleep 1d");
  const [containers, pid] = [await runningContainers(guest), await daemon()];
  await dnf("reinstall shoal");
  expect(await daemon()).not.toBe(pid);
  expect(await runningContainers(guest)).toEqual(containers);
  await dnf("remove --noautoremove shoal");
  expect(await guest.sh("pgrep -fc '[/]shoald ' || true; pgrep -fxc 'sleep 1d'")).toBe("0\n1");
  await dnf("install shoal");
  expect(await runningContainers(guest)).toEqual(containers);
});

test("script: install.sh makes a swarm of one server, and a second one joins through firewalld", async () => {
  const guests = (await bootGuests("script", 2)) as [Guest, Guest];
  const { home, shell } = await createOperator();
  for (const guest of guests) {
    await guest.pipe(join(home, ".ssh/id_ed25519.pub"), "cat >> /root/.ssh/authorized_keys");
    await guest.sh("! command -v firewall-cmd || systemctl enable --now firewalld");
  }
  expect(await guests[0].sh(await readCommands("sudo sh"))).toMatch(/The swarm is ready.$/);
  const servers = guests.map(({ address }) => `root@${address}`).join(" ");
  const script = `set -e; curl -fsSL ${releaseUrl}/install.sh | sh -s -- --client
.local/bin/shoal swarm create --accept-host-keys ${servers}
.local/bin/shoal --context shoal node ls --format '{{.Status}}'`;
  const { code, out, err } = await shell(script);
  process.stdout.write(out + err);
  expect([code, out]).toEqual([0, expect.stringMatching(/Ready\nReady\n$/)]);
});
