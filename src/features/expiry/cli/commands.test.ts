// Runs the commands for stacks that expire against the real controllers.
import { expect, onTestFinished, test } from "vitest";
import { serve } from "../../../api/testing/serve.ts";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { writeProject } from "../../stacks/cli/testing/project-folder.ts";
import { ExpiryFixture } from "../backend/testing/expiry-fixture.ts";

const file = `
services:
  db: { image: db, volumes: ["data:/data", "shop:/shop:ro"] }
volumes:
  data: { labels: { shoal.volume: follow } }
  shop: { external: true }`;

async function open() {
  const swarm = new ExpiryFixture();
  const { services, stacks, networks, secrets, configs } = swarm.backend;
  const parts = { services, networks, secrets, configs };
  const remove = () => swarm.remove();
  const server = await serve(undefined, (fake) => ({
    ...fake,
    ...parts,
    stacks: { ...stacks, remove },
  }));
  onTestFinished(() => server.close());
  const run = (line: string) =>
    runCli(line.split(" "), { DOCKER_HOST: `unix://${server.socketPath}` });
  const source = `--resolve-image never -c ${writeProject({ "stack.yml": file })}/stack.yml st`;
  return { swarm, run, source };
}

test("the plan, the deployment and the list show the end date", async () => {
  const { run, source } = await open();
  const date = "2023-11-21 22:13 UTC";
  expect((await run(`stack plan --expires 7d ${source}`)).out).toContain(
    `The stack expires at ${date}`,
  );
  expect((await run(`stack deploy --expires 7d ${source}`)).out).toContain(
    `Stack st expires at ${date}`,
  );
  expect((await run("stack ls")).out).toMatch(
    new RegExp(`^NAME +SERVICES +EXPIRES\nst +1 +${date}\n$`),
  );
  expect((await run(`stack deploy --expires never ${source}`)).out).toContain(
    "Stack st does not expire",
  );
  expect((await run("stack ls")).out).toMatch(/^NAME +SERVICES\nst +1\n$/);
  expect((await run("stack ls --format {{.Expires}}")).out).toBe("never\n");
});

test("a period under a minute is refused", async () => {
  const { swarm, run, source } = await open();
  const { code, err } = await run(`stack deploy --expires 30s ${source}`);
  expect([code, err]).toEqual([1, expect.stringContaining('invalid value "30s" for --expires')]);
  expect(swarm.view().table("services").size).toBe(0);
});

test("stack rm -v lists what it has removed and kept, and succeeds for a stack that is gone", async () => {
  const { swarm, run, source } = await open();
  await run(`stack deploy --expires 7d ${source}`);
  swarm.cluster.setNode("n3", { state: "down" });
  const absent = "Node n3 is not ready, and deletes its volumes and images when it returns";
  await swarm.advance(1_000);
  expect((await run("stack rm -v st")).out.trim().split("\n")).toEqual([
    "Removed service st_db",
    "Removed volume st_data",
    "Removed network st_default",
    "Kept volume shop, because it is external",
    absent,
  ]);
  expect(await run("stack rm -v st")).toMatchObject({ code: 0, out: `${absent}\n` });
});

test.for(["rm -v", "history", "rollback", "abort"])(
  "stack %s refuses an empty name",
  async (words) => {
    const { run } = await open();
    expect((await run(`stack ${words} `)).err).toContain('invalid stack name: ""');
  },
);
