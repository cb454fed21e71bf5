import { lstatSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { writeContext } from "./context-store.ts";
import { runCli } from "./testing/fixture-engine.ts";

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

test.each([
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
