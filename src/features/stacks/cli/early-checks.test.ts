/** What `shoal stack deploy` refuses before its first build. No node can build in these tests. */
import { expect, onTestFinished, test } from "vitest";
import { FixtureEngine, runCli } from "../../../cli/testing/fixture-engine.ts";
import type { DiagnosisJson } from "../../../model/diagnosis.ts";
import { openAccessFixture } from "../../access/backend/testing/access-fixture.ts";
import { writeProject } from "./testing/project-folder.ts";

async function open(text: string) {
  const fixture = await openAccessFixture();
  onTestFinished(() => fixture.close());
  const hosts = {
    root: await fixture.listenAs("root"),
    deployer: await fixture.listenAs("deployer"),
  };
  const shoal = (user: keyof typeof hosts, ...words: string[]) =>
    runCli(words, { DOCKER_HOST: hosts[user] });
  const files = { "compose.yaml": text, Dockerfile: "FROM scratch", "value.txt": "x" };
  const folder = writeProject(files);
  const file = ["--resolve-image=never", "-f", `${folder}/compose.yaml`];
  const deploy = async (user: keyof typeof hosts, ...flags: string[]) => {
    const { out } = await shoal(user, "stack", "deploy", "-d", "--format=json", ...file, ...flags);
    return JSON.parse(out) as { Error: { Message: string; Diagnosis: DiagnosisJson } | null };
  };
  const follow = async (user: keyof typeof hosts, { Actions }: DiagnosisJson) => {
    for (const { Command } of Actions) {
      const words = Command.slice(1).map((word) =>
        word === "FILE" ? `${folder}/value.txt` : word,
      );
      expect(await shoal(user, ...words), Command.join(" ")).toMatchObject({ code: 0 });
    }
  };
  const refuse = async (user: keyof typeof hosts, ...flags: string[]) => {
    const { Error: error } = await deploy(user, ...flags);
    if (error === null) throw new Error("the deployment was not refused");
    return error;
  };
  return { fixture, shoal, file, deploy, refuse, follow };
}

/** The error of a deployment that has passed its checks. */
const reachedBuild = /^building shop_web: POST \S+\/build:/;
const project = (source: string) => `
services:
  web:
    ${source}
    networks: [edge]
    secrets: [token]
    volumes: ["data:/data", "media:/media"]
    deploy: {labels: {shoal.http: "shop.test:80"}}
  api:
    image: app:1
    ports: ["9000:80"]
    deploy: {labels: {shoal.http: "api.shop.test:80"}}
networks: {edge: {external: true, name: traefik-public}}
secrets: {token: {external: true}}
volumes:
  data: {labels: {shoal.backup: backups}}
  media: {external: true}`;

test("a deployer learns all missing rights at once, and deploys after the admin's commands", async () => {
  const { fixture, refuse, follow, deploy } = await open(project("image: app:1"));
  await fixture.call("root", "POST", "/secrets/create", { Name: "backups", Data: btoa("x") });
  const { Message, Diagnosis } = await refuse("deployer");
  expect(Diagnosis.Code, Message).toBe("missing-grants");
  expect(Diagnosis.Actions.map(({ Command }) => Command.join(" "))).toMatchInlineSnapshot(`
    [
      "shoal user update deployer --share-add secret:token --share-add network:traefik-public --grant-add domain:shop.test --share-add backup:backups --share-add volume:media --grant-add domain:api.shop.test --ports-add 9000",
      "shoal secret create token FILE",
      "shoal network create --driver overlay traefik-public",
    ]
  `);
  await follow("root", Diagnosis);
  expect(await deploy("deployer")).toMatchObject({ Error: null });
});

test("the same command grants the builds, and a plan names it too", async () => {
  const swarm = await open(project("build: {context: ., network: host}"));
  await swarm.fixture.call("root", "POST", "/secrets/create", { Name: "backups", Data: btoa("x") });
  const { Message, Diagnosis } = await swarm.refuse("deployer");
  expect(Message).toMatchInlineSnapshot(
    `"Error response from daemon: permission denied: user deployer may not build the image shop_web, nor use the host's network in the build of shop_web, nor use secret token in shop_web, nor use network traefik-public in shop_web, nor use the host name shop.test in shop_web, nor set up backups of volume shop_data in shop_web, nor mount volume media in shop_web, nor use the host name api.shop.test in shop_api, nor publish port 9000 in shop_api: an admin can add these rights with \`shoal user update deployer --grant-add build --grant-add host-network --share-add secret:token --share-add network:traefik-public --grant-add domain:shop.test --share-add backup:backups --share-add volume:media --grant-add domain:api.shop.test --ports-add 9000\`; if a shared object does not exist yet, the admin creates it with "shoal secret create token FILE" or "shoal network create --driver overlay traefik-public""`,
  );
  expect((await swarm.shoal("deployer", "stack", "plan", ...swarm.file)).err).toContain(Message);
  await swarm.follow("root", Diagnosis);
  expect((await swarm.refuse("deployer")).Message).toMatch(reachedBuild);
});

test("the refusal is the same whether or not the objects exist elsewhere", async () => {
  const { fixture, refuse } = await open(project("build: ."));
  const before = await refuse("deployer");
  await fixture.call("root", "POST", "/networks/create", {
    Name: "traefik-public",
    Driver: "overlay",
  });
  for (const Name of ["token", "backups"]) {
    await fixture.call("root", "POST", "/secrets/create", { Name, Data: btoa("x") });
  }
  expect(await refuse("deployer")).toEqual(before);
});

test.each([
  ["root", "traefik-public", "token"],
  ["deployer", "shop_edge", "shop_token"],
] as const)(
  "%s gets the commands that create the external objects",
  async (user, network, secret) => {
    const { shoal, refuse, follow } = await open(`
services: {web: {build: ., networks: [${network}], secrets: [${secret}]}}
networks: {${network}: {external: true}}
secrets: {${secret}: {external: true}}`);
    await shoal("root", "user", "update", "deployer", "--grant-add", "build");
    const { Message, Diagnosis } = await refuse(user);
    expect(Diagnosis.Code, Message).toBe("missing-external-object");
    expect(Diagnosis.Actions.map(({ Verb }) => Verb)).toEqual(["secret create", "network create"]);
    await follow(user, Diagnosis);
    expect((await refuse(user)).Message).toMatch(reachedBuild);
  },
);

test.each([
  ["ports: ['8002:80']", [], "port '8002' is already in use"],
  ["init: true", ["--backup"], "none of its volumes has backups"],
  ["init: true", ["--message", "m".repeat(10_000)], "the message is longer"],
])("the manager refuses {%s} before the build: %#", async (setting, flags, message) => {
  const { refuse } = await open(`services: {web: {build: ., ${setting}}}`);
  expect((await refuse("root", ...flags)).Message).toContain(message);
});

test("a plan's token is refused without a build if the source has changed", async () => {
  const images = [{ key: "k", imageId: null, architecture: null }];
  const engine = await FixtureEngine.open({
    "GET /services": { json: [] },
    "GET /networks": { json: [] },
    "POST /shoal/v1/stacks/shop/deploy/review": { json: { Warnings: [], Losses: [] } },
    "POST /shoal/v1/stacks/shop/images": { json: { images } },
  });
  onTestFinished(() => engine.close());
  const files = { "compose.yaml": "services: {web: {build: .}}", Dockerfile: "FROM scratch" };
  const file = `${writeProject(files)}/compose.yaml`;
  expect(await engine.run("stack", "deploy", "-f", file, "--if-unchanged", "t")).toMatchObject({
    code: 1,
    err: expect.stringContaining("the source of shop_web has changed since the plan"),
  });
});
