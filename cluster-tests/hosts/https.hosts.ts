/** Tests HTTPS by label on one stock server, whose firewall has no rule for the proxy's ports. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { must } from "../lib/command.ts";
import { currentPackage, layeredImage } from "./artifacts.ts";
import { eventually, Guest, removeGuests, storage, testerAddress } from "./guest.ts";
import { installPackage, ufwCommands } from "./steps.ts";

/** A web server whose page is the client's address. */
const site = [
  "busybox mkdir -p /www/cgi-bin",
  'busybox printf "#!/bin/sh\\necho Content-Type: text/plain; echo; echo \\$HTTP_X_FORWARDED_FOR\\n" > /www/cgi-bin/client',
  "busybox chmod 755 /www/cgi-bin/client",
  "exec httpd -f -p 8000 -h /www",
].join("; ");
const caFile = join(storage, "cache", "https-ca.pem");
const listProxies = "pgrep -u 60800 haproxy || true";

beforeAll(removeGuests);
afterAll(removeGuests);

function fetchClient({ address }: Guest, scheme = "https"): Promise<string> {
  return must("curl", [
    ...["--silent", "--show-error", "--fail", "--location", "--noproxy", "*", "--max-time", "25"],
    ...["--cacert", caFile, "--connect-to", `shop.test::${address}:`],
    `${scheme}://shop.test/cgi-bin/client`,
  ]);
}

function untilServed(guest: Guest): Promise<void> {
  return eventually("the site to answer with the client's address", async () => {
    await writeFile(caFile, await guest.sh("shoal http ca"));
    expect(await fetchClient(guest)).toBe(testerAddress);
  });
}

test("https: a labelled service is served through ufw, a restart and a reboot, until the package is removed", async () => {
  const [guest, file] = await Promise.all([Guest.boot("hosts-https"), currentPackage()]);
  await guest.sh(ufwCommands.join("; "));
  await installPackage(guest, file);
  await guest.pipe(await layeredImage("site:latest", 1), "shoal image load");
  await guest.sh("shoal swarm init");
  const flags = "--detach --no-resolve-image --init --name shop --label shoal.http=shop.test:8000";
  await guest.sh(`shoal service create ${flags} site sh -c '${site}'`);
  await untilServed(guest);
  expect(await fetchClient(guest, "http")).toBe(testerAddress);
  const firewall = await guest.sh("ufw status");
  expect(firewall).toContain("Status: active");
  expect(firewall).not.toMatch(/^(80|443)\b/m);
  expect(await guest.sh("shoal doctor --verbose || true")).toMatch(/HAProxy [\d.]+ is installed/);

  const proxy = await guest.sh("pgrep -o -u 60800 haproxy");
  const answers = new Set<string>();
  let isRestarted = false;
  const load = (async () => {
    while (!isRestarted) answers.add(await fetchClient(guest).catch(String));
  })();
  try {
    await guest.sh("systemctl restart shoal");
    await eventually("the route to be listed as serving", async () => {
      expect(await guest.sh("shoal node ls --format '{{.Status}}'")).toBe("Ready");
      expect(await guest.sh("shoal http ls --format '{{.State}}'")).toBe("serving");
    });
  } finally {
    isRestarted = true;
    await load;
  }
  expect([...answers]).toEqual([testerAddress]);
  expect(await guest.sh("pgrep -o -u 60800 haproxy")).toBe(proxy);

  await guest.reboot();
  await untilServed(guest);

  await guest.sh("DEBIAN_FRONTEND=noninteractive apt-get remove --yes shoal");
  expect(await guest.sh(listProxies)).toBe("");
  expect(await guest.sh("ss -Hltn '( sport = :80 or sport = :443 )'")).toBe("");
  expect(await guest.sh("grep -rls 'PRIVATE KEY' /run/shoal/secrets || true")).toBe("");
  // Debian's own service has no listeners, and Shoal leaves it alone.
  expect(await guest.sh("systemctl is-active haproxy")).toBe("active");
});
