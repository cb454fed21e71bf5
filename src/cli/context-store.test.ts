import { lstatSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createContextArchive } from "../features/access/node/adapters/docker-context.ts";
import { defaultSocketPath } from "../io/ssh/ssh-destination.ts";
import type { Cli } from "./cli.ts";
import { writeContext } from "./context-store.ts";
import { contextDirectory, readDockerContext } from "./docker-config.ts";
import { errorHint } from "./suggestions.ts";
import { FixtureEngine, runCli } from "./testing/fixture-engine.ts";
import { UnreachableError } from "./unreachable-error.ts";

function setUp() {
  const directory = mkdtempSync(join(tmpdir(), "shoal-contexts-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const env = { DOCKER_CONFIG: directory };
  writeContext(env, { name: "prod", description: "", host: "ssh://root@a", swarmId: "s1" });
  const shoal = (line: string) => runCli(line.split(" "), env);
  return { directory, shoal };
}

test("selecting and removing a context keeps the other settings, also behind a symbolic link", async () => {
  const { directory, shoal } = setUp();
  const [link, file] = [join(directory, "config.json"), join(directory, "dotfiles.json")];
  const auths = { "registry.example.com": { auth: "c2VjcmV0" } };
  writeFileSync(file, JSON.stringify({ auths }));
  symlinkSync(file, link);
  const settings = () => JSON.parse(readFileSync(file, "utf8"));

  expect(await shoal("context use prod")).toMatchObject({ code: 0, out: "prod\n" });
  expect([settings(), lstatSync(link).isSymbolicLink()]).toEqual([
    { auths, currentContext: "prod" },
    true,
  ]);
  expect((await shoal("context ls")).out).toMatch(/^prod \* +ssh:\/\/root@a$/m);
  expect(await shoal("context rm prod")).toMatchObject({
    code: 1,
    err: expect.stringContaining("in use"),
  });
  expect(await shoal("context rm --force prod")).toMatchObject({ code: 0 });
  expect([settings(), (await shoal("context ls -q")).out]).toEqual([{ auths }, "default\n"]);
});

test("a configuration file that cannot be read is not replaced", async () => {
  const { directory, shoal } = setUp();
  writeFileSync(join(directory, "config.json"), '{"auths":');
  expect(await shoal("context use prod")).toMatchObject({
    code: 1,
    err: expect.stringContaining("not valid JSON"),
  });
  expect(readFileSync(join(directory, "config.json"), "utf8")).toBe('{"auths":');
});

test("an imported context has its TLS files, and replaces no other one", async () => {
  const { directory, shoal } = setUp();
  const file = join(directory, "ana.dockercontext");
  const tls = { "ca.pem": "ca", "cert.pem": "cert", "key.pem": "key" };
  writeFileSync(file, await createContextArchive("ana", "m1:2378", tls));
  const read = () => readDockerContext({ DOCKER_CONFIG: directory }, "prod");

  const { err } = await shoal(`context import prod ${file}`);
  expect(read().host).toBe("ssh://root@a");
  await shoal(/run "shoal (.*)"/.exec(err)?.[1] ?? "");
  expect(await shoal(`context import prod ${file}`)).toMatchObject({ code: 0, out: "prod\n" });
  const host = "tcp://m1:2378";
  expect(read()).toEqual({ host, skipsTlsVerify: false, ca: "ca", cert: "cert", key: "key" });
  const key = join(contextDirectory({ DOCKER_CONFIG: directory }, "tls", "prod"), "docker/key.pem");
  expect(lstatSync(key).mode & 0o777).toBe(0o600);
});

test("TLS files without a context are kept until the user removes them", async () => {
  const { directory, shoal } = setUp();
  const env = { DOCKER_CONFIG: directory };
  const tlsFiles = { "key.pem": Buffer.from("key") };
  writeContext(env, { name: "ana", description: "", host: "tcp://a:1", swarmId: null, tlsFiles });
  rmSync(contextDirectory(env, "meta", "ana"), { recursive: true });
  const create = () => shoal("context create ana --docker host=tcp://b:1");

  const { err } = await create();
  const key = join(contextDirectory(env, "tls", "ana"), "docker/key.pem");
  expect(readFileSync(key, "utf8")).toBe("key");
  await shoal(/run "shoal (.*)"/.exec(err)?.[1] ?? "");
  expect(await create()).toMatchObject({ code: 0, out: "ana\n" });
});

test("the error for a manager that is down leads to another one, with the same certificate", async () => {
  const { directory, shoal } = setUp();
  const env = { DOCKER_CONFIG: directory };
  const tlsFiles = { "ca.pem": Buffer.from("ca") };
  writeContext(env, {
    name: "ana",
    description: "",
    host: "tcp://127.0.0.1:1",
    swarmId: null,
    tlsFiles,
  });
  const [, advice = ""] = /'shoal (.*)'/.exec((await shoal("--context ana node ls")).err) ?? [];
  expect(await shoal(advice.replace("HOST", "m2"))).toMatchObject({ code: 0 });
  expect(readDockerContext(env, "ana")).toMatchObject({ host: "tcp://m2:1", ca: "ca" });
});

test("info and version name the selected context", async () => {
  const { shoal } = setUp();
  const engine = await FixtureEngine.open({
    "GET /info": { json: {} },
    "GET /version": { json: {} },
  });
  onTestFinished(() => engine.close());
  expect(await shoal(`context create second --docker host=${engine.host}`)).toMatchObject({
    code: 0,
  });
  for (const command of ["info", "version"]) {
    expect((await shoal(`--context second ${command}`)).out).toMatch(/^ Context: +second$/m);
  }
});

test("the error for a missing local daemon names the context of the swarm", async () => {
  const { directory } = setUp();
  const cli = { env: { DOCKER_CONFIG: directory } } as unknown as Cli;
  const error = new UnreachableError(`unix://${defaultSocketPath}`, "any text");
  expect(await errorHint(cli, error)).toContain("'shoal context use prod'");
});

test.each([
  ["-H root@a node ls", "For SSH, write ssh://root@a"],
  ["context create second", "use host=ssh://USER@HOST"],
  ["context create second --docker host=root@a", "use host=ssh://USER@HOST"],
  ["context create second --docker host=tcp://a,ca=ca.pem", "docker context create"],
  ["context import second /dev/null", "importing a context from /dev/null"],
  ["context import second /etc/passwd", "importing a context from /etc/passwd"],
  ["context use other", "context not found"],
  ["swarm create --name default a", "reserved context name"],
  ["swarm create a a", "a is named twice"],
  ["swarm create a,b", 'invalid server "a,b"'],
  ["swarm create --managers 0 a", "at least one manager"],
  ["swarm create --install-only --managers 3 a", "conflicting options"],
  ["swarm create --from /no/such/release a", "no such file or directory"],
  ["--context prod swarm create a", "remove --host or --context"],
])("shoal %s is refused before it connects", async (line, message) => {
  const { code, err } = await setUp().shoal(line);
  expect([code === 0, err]).toEqual([false, expect.stringContaining(message)]);
});
