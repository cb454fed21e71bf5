/**
 * Verifies that a machine joins a swarm automatically, using the settings and token in its
 * cloud-init user data.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parse } from "yaml";
import { programs, run, until } from "../lib/command.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("join", 1, 0);
const [manager = ""] = swarm.managers;
const source = [
  "--package-url",
  "https://files.test/a;b$(c).deb",
  "--package-sha256",
  "0".repeat(64),
];

beforeAll(() => swarm.make());
afterAll(() => swarm.destroy());

function joinToken(...args: string[]) {
  const env = swarm.dockerEnvironment(manager);
  return run(join(programs, "shoal"), ["swarm", "join-token", ...args], { env });
}

test.each([
  [["--format", "cloud-init", "worker"], "needs --package-url"],
  [["--format", "cloud-init", ...source, "manager"], "--allow-manager"],
  [[...source, "worker"], "needs --format cloud-init"],
])("join-token create %j is refused and creates no token", async (args, message) => {
  expect(await joinToken("create", ...args)).toMatchObject({
    code: 1,
    err: expect.stringContaining(message),
  });
  expect(await joinToken("ls", "-q")).toMatchObject({ code: 0, out: "" });
});

test("the first machine joins, and the second reports that the token is used up", async () => {
  const { out } = await joinToken("create", "--format", "cloud-init", ...source, "worker");
  const userData = parse(out) as {
    write_files: { content: string }[];
    runcmd: string[][];
  };
  expect(userData.runcmd[0]?.slice(-2)).toEqual([source[1], source[3]]);
  const [settings = "", token = ""] = userData.write_files.map(({ content }) => content);
  const [address] = (JSON.parse(settings) as { join: string[] }).join;

  const start = async (name: string): Promise<string> => {
    const file = join(swarm.storage, `${name}.token`);
    await writeFile(file, token);
    const options = [`join=${address}`, `join-token-file=${file}`];
    const flags = options.flatMap((option) => ["--engine-opt", option]);
    await swarm.machine("create", "--subnet", swarm.subnet, ...flags, name);
    return file;
  };
  const file = await start("first");
  await swarm.nodeIs(manager, "first", "ready");
  await until("the token file to be removed", async () => !existsSync(file) || null);

  await start("second");
  await until("the reason in docker info", async () => {
    const { err } = await swarm.dockerRun("second", ["info"]);
    return err.includes("the token was refused") || null;
  });
  expect(await swarm.nodes(manager)).toHaveLength(2);
});
