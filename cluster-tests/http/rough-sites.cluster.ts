/**
 * Verifies on a real node that a task that fails, a slow password file and a misplaced label harm
 * neither their own site's clients nor another site.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import bcrypt from "bcryptjs";
import { expect, test } from "vitest";
import { must, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(0);
const sites = new HttpSites(swarm);
const { services } = sites;
const hasCurl = existsSync("/usr/bin/curl");
const address = () => sites.addresses[0] ?? "";

/** Creates a service whose tasks run `script` for each connection, with the request's first line in `$l`. */
async function createListener(name: string, replicas: number, script: string): Promise<void> {
  const flags = ["--replicas", String(replicas), "--label", `shoal.http=${name}.test:8000`];
  const answer = 'printf "HTTP/1.0 200 OK\\r\\n\\r\\nok\\n"; timeout 1 cat >/dev/null';
  const handler = `read l; case $l in *boom*) ${script};; *) ${answer};; esac`;
  const main = `nc -ll -p 8000 -e sh -c '${handler}' & until [ -e /tmp/dead ]; do sleep .1; done; exit 1`;
  await services.create(name, [...flags, "--restart-condition", "none"], "sh", "-c", main);
  await services.settled(name, replicas);
  await sites.served(`${name}.test`);
}

function curl(url: string, ...flags: string[]): Promise<string> {
  const output = ["-o", "/dev/null", "-w", "%{http_code}"];
  return must("curl", [
    "-sSk",
    "--noproxy",
    "*",
    "--connect-to",
    `::${address()}:`,
    ...output,
    ...flags,
    url,
  ]);
}

async function createSecret(name: string, lines: readonly string[]): Promise<void> {
  const path = join(swarm.storage, name);
  await writeFile(path, lines.join("\n"));
  await services.docker("secret", "create", name, path);
}

test("a site is served", async () => {
  await swarm.explained(() => sites.create("shop"));
  expect(await sites.get(address(), "shop.test")).toMatchObject({ status: 200, version: "1" });
});

test.skipIf(!hasCurl)(
  "a POST whose response is lost runs once, and is logged and counted",
  async () => {
    await createListener("pay", 1, 'echo "got $l" >/proc/1/fd/1; timeout 1 cat >/dev/null');
    expect(await curl("https://pay.test/boom", "--http2", "-d", "amount=5")).toBe("502");
    expect(
      (await services.docker("service", "logs", "--raw", "pay")).match(/got POST/g),
    ).toHaveLength(1);
    await expect
      .poll(() => sites.shoal("http", "logs", "pay"))
      .toMatch(/"POST pay.test\/boom HTTP\/2.0" 502 .* SH/);
    await expect
      .poll(() => sites.shoal("http", "ls", "--format", "{{.Errors}}", "pay"))
      .toMatch(/^[1-9]/);
  },
);

test.skipIf(!hasCurl)("a GET that ends its task reaches two of four", async () => {
  await createListener("frail", 4, "echo crashed >/proc/1/fd/1; touch /tmp/dead");
  expect(await curl("https://frail.test/boom", "--http2")).toBe("502");
  await expect
    .poll(() => services.docker("service", "ls", "-f", "name=frail", "--format", "{{.Replicas}}"))
    .toContain("2/");
  expect(
    (await services.docker("service", "logs", "--raw", "frail")).match(/crashed/g),
  ).toHaveLength(2);
});

test("a restriction on the container is refused", async () => {
  const flags = [
    "--label",
    "shoal.http=open.test:8000",
    "--container-label",
    "shoal.http.auth=users",
  ];
  await expect(services.create("open", flags, "sleep", "1d")).rejects.toThrow(
    /would be open to everyone, because container label "shoal.http.auth" has no effect: set it on a service/,
  );
});

test("while slow passwords load, another site is updated without a failed request", async () => {
  const hash = bcrypt.hashSync("secret", 12);
  const listUsers = (length: number) => Array.from({ length }, (_, index) => `u${index}:${hash}`);
  await createSecret("crowd", listUsers(200));
  await createSecret("team", listUsers(30));
  await sites.create("admin");
  const protect = (secret: string) =>
    services.update("admin", "--label-add", `shoal.http.auth=${secret}`);
  await expect(protect("crowd")).rejects.toThrow(
    "would need about 74 s to load the password files",
  );
  const { failures } = await sites.underLoad("shop.test", async () => {
    await protect("team");
    // The site answers 503 until the passwords have loaded, and the update must not wait for that.
    await expect
      .poll(async () => (await sites.get(address(), "admin.test")).status)
      .toBeOneOf([503, 401]);
    await services.update("shop", "--env-add", "VERSION=2", "--update-order", "start-first");
    await expect.poll(() => sites.get(address(), "shop.test")).toMatchObject({ version: "2" });
    const signIn = () => sites.get(address(), "admin.test", { auth: "u7:secret" });
    await until(
      "the passwords",
      async () => ((await signIn()).status === 200 ? true : null),
      120_000,
    );
  });
  expect(failures).toEqual([]);
});
