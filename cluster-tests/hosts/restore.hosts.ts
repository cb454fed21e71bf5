/** Restores a lost swarm of five nodes on three stock servers that have neither Shoal nor restic. */
import { spawn } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { must, run } from "../lib/command.ts";
import { createShop, curl, expectedPage, hasPrograms } from "../swarm-backups/shop.ts";
import { minioSettings, Site } from "../swarm-backups/site.ts";
import { eventually, Guest, removeGuests, testerAddress } from "./guest.ts";
import { createOperator } from "./operator.ts";
import {
  builtRelease,
  offerPackages,
  releaseUrl,
  serveRelease,
  stopServing,
} from "./release-server.ts";

beforeAll(removeGuests);
afterAll(async () => {
  stopServing();
  await removeGuests();
});

test("restore: one command serves the site on three new servers", async () => {
  expect(hasPrograms, "PostgreSQL, Redis, MinIO and restic are installed").toBe(true);
  const site = await Site.create();
  onTestFinished(() => site.destroy());
  const { home, shell } = await createOperator();
  await site.createRepository("S3");
  await site.destroyServers(await createShop(site));
  await must("cp", ["-a", join(site.folder, "repository"), join(site.folder, "ca.pem"), home]);

  await builtRelease();
  const guests: Guest[] = [];
  for (const number of [1, 2, 3]) guests.push(await Guest.boot(`hosts-restore-${number}`));
  await serveRelease();
  await offerPackages(guests, ["restic"]);
  const key = (await readFile(join(home, ".ssh/id_ed25519.pub"), "utf8")).trim();
  for (const guest of guests) {
    // Emulated guests stall for seconds while they unpack an image.
    await guest.sh(`dpkg --purge restic; ufw allow 22/tcp; ufw --force enable
ip route add unreachable 10.199.0.0/24; echo '${key}' >> /root/.ssh/authorized_keys
mkdir -p /etc/shoal; echo '{"slowdown": 10}' > /etc/shoal/daemon.json`);
  }

  // The repository has another address by now, so only the operator's file leads to it.
  const flags = ["--address", `${testerAddress}:9000`, "--certs-dir", join(home, "certs")];
  const server = spawn(
    "env",
    [...minioSettings, "minio", "server", ...flags, join(home, "repository")],
    { stdio: "ignore" },
  );
  onTestFinished(() => void server.kill("SIGKILL"));
  const health = ["--noproxy", "*", "-fs", `http://${testerAddress}:9000/minio/health/cluster`];
  await eventually("MinIO", async () => (await run("curl", health)).code === 0);
  const file = await readFile(join(site.folder, "restic.env"), "utf8");
  await writeFile(join(home, "restic.env"), file.replace(site.computer.address, testerAddress));

  const hosts = guests.map(({ address }) => `root@${address}`).join(" ");
  const { code, out, err } = await shell(`curl -fsSL ${releaseUrl}/install.sh | sh -s -- --client &&
.local/bin/shoal swarm create --accept-host-keys --restore restic.env ${hosts}`);
  process.stdout.write(out + err);
  expect(code).toBe(0);
  for (const guest of guests) {
    await eventually(
      `the site on ${guest.name}`,
      async () => (await shell(curl(guest))).code === 0,
    );
    expect(await shell(curl(guest))).toMatchObject({ out: expectedPage });
  }
});
