/** Verifies that a renamed service takes its route over when it is ready. */
import { expect, test } from "vitest";
import { startLeader } from "../../../manager/testing/route-leader.ts";
import { httpHostController } from "../../http/control/hosts.ts";
import { getHttpSettings, writeHttpState } from "../../http/control/lookup.ts";
import { resolveRoutes } from "../../http/control/routes.ts";
import { noTraffic } from "../../http/model/traffic.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions, planOptions } from "./testing/stack-fixture.ts";

const service = (name: string, image = "app", route = "a.test:80") =>
  `  ${name}: {image: ${image}, deploy: {replicas: 2, labels: {shoal.http: "${route}"}}}\n`;
const file = (...services: string[]) => `services:\n${services.join("")}`;

/** `served` receives each state of the route: its service, and the number of tasks that serve it. */
async function start(text = file(service("backend")), path = "") {
  const swarm = new ReleaseFixture([httpHostController]);
  await swarm.deployAtomically(text);
  const served: string[] = [];
  const { store } = swarm.cluster;
  const note = () => {
    const routes = resolveRoutes(store.view(), "a.test");
    const route = routes.find((one) => one.path === path) ?? routes[0];
    const tasks = swarm.cluster.running(route?.service?.id ?? "");
    const count = tasks.filter(({ serviceLabels }) => "shoal.http" in serviceLabels).length;
    const conflicts = routes.flatMap(({ conflict }) => conflict ?? []);
    const state = [route?.service?.spec.name, Math.min(count, 2), ...conflicts].join(" ");
    if (served.at(-1) !== state) served.push(state);
  };
  note();
  store.watch(note);
  const listNames = () => [...store.view().table("services").all()].map(({ spec }) => spec.name);
  return { swarm, served, listNames };
}

test("the old service has the route until all tasks of the new one are ready", async () => {
  const { swarm, served, listNames } = await start();
  const renamed = defineStack(file(service("api")), true);
  const plan = await swarm.backend.stacks.plan(renamed, { ...planOptions, isAtomic: true });
  expect(JSON.stringify(plan)).toContain("takes the route a.test over from service st_backend");
  await swarm.deployAtomically(file(service("api")), true);
  expect(served).toEqual(["st_backend 2", "st_api 2"]);
  expect([listNames(), await swarm.outcomes()]).toEqual([["st_api"], ["deployed", "deployed"]]);
});

test("the proxies receive the new service before the old one is removed, and again the old one after a failure", async () => {
  const { swarm, served, listNames } = await start();
  const leader = startLeader(swarm.cluster, ["n1", "n2", "n3"]);
  const old = swarm.service("st_backend").id;
  const tasks = swarm.cluster.running(old).map(({ id }) => id);
  await swarm.deployAtomically(file(service("api", "crash")), true);
  const sent = leader
    .agent("n1")
    .sent.flatMap((message) => (message.kind === "http" ? message.hosts : []))
    .flatMap(({ routes }) => routes)
    .map(({ target }) => target.kind === "service" && target.serviceId === old);
  expect(sent.filter((one, index) => one !== sent[index - 1]).slice(0, 3)).toEqual([
    true,
    false,
    true,
  ]);
  expect([sent.at(-1), new Set(served)]).toEqual([true, new Set(["st_backend 2", "st_api 2"])]);
  expect(listNames()).toEqual(["st_backend"]);
  expect(swarm.cluster.running(old).map(({ id }) => id)).toEqual(tasks);
});

test("a service that is older than the pruned one also waits until it is ready", async () => {
  const { swarm, served } = await start(file("  api: {image: app}\n", service("backend")));
  await swarm.deployAtomically(file(service("api")), true);
  expect(served).toEqual(["st_backend 2", "st_api 2"]);
});

test("a path below the old route also waits", async () => {
  const { swarm, served } = await start(undefined, "/api");
  await swarm.deployAtomically(file(service("api", "app", "a.test/api:80")), true);
  expect(served).toEqual(["st_backend 2", "st_api 2"]);
});

test("a new service takes a path of one that stays only when it is ready", async () => {
  const { swarm, served } = await start(undefined, "/api");
  const leader = startLeader(swarm.cluster, ["n1", "n2", "n3"]);
  const listSentPaths = () =>
    leader
      .agent("n1")
      .sent.flatMap((message) => (message.kind === "http" ? message.hosts : []))
      .at(-1)
      ?.routes.map(({ path }) => path)
      .sort();
  swarm.cluster.plan = { ...swarm.cluster.plan, startMs: () => 20_000 };
  await swarm.begin(file(service("backend"), service("api", "app", "a.test/api:80")));
  await swarm.cluster.clock.advance(18_000);
  expect(listSentPaths()).toEqual([""]);
  await swarm.cluster.clock.advance(4_000);
  expect([served, listSentPaths()]).toEqual([
    ["st_backend 2", "st_api 2"],
    ["", "/api"],
  ]);
});

test("a deployment that replaces the renaming one completes it", async () => {
  const { swarm, served, listNames } = await start();
  await swarm.begin(file(service("api")), true);
  await swarm.deployAtomically(file(service("api", "other")), true);
  expect([served, listNames()]).toEqual([["st_backend 2", "st_api 2"], ["st_api"]]);
});

test("a rollback across the rename also waits until the restored service is ready", async () => {
  const { swarm, served, listNames } = await start();
  await swarm.deployAtomically(file(service("api")), true);
  const { Services } = await swarm.backend.stacks.planRollback("st", null, planOptions);
  expect(Services.find(({ Name }) => Name === "st_api")?.Warnings).toMatchObject([
    { Message: expect.stringContaining("is removed only when the rollback has succeeded") },
  ]);
  const { Steps } = await swarm.backend.stacks.rollBack("st", null, noOptions);
  expect(Steps.at(-1)).toMatchObject({ Name: "st_api", Action: "remove", IsDeferred: true });
  await swarm.settle();
  expect(served).toEqual(["st_backend 2", "st_api 2", "st_backend 2"]);
  expect([listNames(), (await swarm.outcomes()).at(-1)]).toEqual([["st_backend"], "deployed"]);
});

test.each([
  ["the restored service, without --prune", "backend", false],
  ["the leaving service", "api", true],
])("a deployment of %s can replace that rollback", async (_, name, prune) => {
  const { swarm, served, listNames } = await start();
  await swarm.deployAtomically(file(service("api")), true);
  await swarm.backend.stacks.rollBack("st", null, noOptions);
  await swarm.deployAtomically(file(service(name)), prune);
  expect([listNames(), served.at(-1)]).toEqual([[`st_${name}`], `st_${name} 2`]);
  expect(served.filter((state) => !state.endsWith(" 2"))).toEqual([]);
});

type Swarm = ReleaseFixture;
const rollBack = ({ backend }: Swarm) => backend.stacks.rollBack("st", null, noOptions);
const deployPlainly = ({ backend }: Swarm) =>
  backend.stacks.deploy(defineStack(file(service("backend"))), noOptions);

test.each([
  ["a second rollback", 5_000, rollBack],
  ["a second rollback, after the first has failed,", 900_000, rollBack],
  ["a deployment that is not atomic", 5_000, deployPlainly],
])("%s keeps the serving service until the restored one is ready", async (_, waitMs, replace) => {
  const { swarm, served, listNames } = await start();
  await swarm.deployAtomically(file(service("api")), true);
  const { cluster } = swarm;
  cluster.plan = { ...cluster.plan, startMs: () => waitMs + 20_000 };
  await rollBack(swarm);
  await cluster.clock.advance(waitMs);
  await replace(swarm);
  await cluster.clock.advance(60_000);
  expect(served.filter((state) => !/^\w+ 2/.test(state))).toEqual([]);
  expect([listNames(), (await swarm.outcomes()).at(-1)]).toEqual([["st_backend"], "deployed"]);
});

test.each([
  ["the old file", service("backend")],
  ["a correction that crashes", service("api", "crash")],
])("if that rollback fails, and then %s, the serving service stays", async (_, next) => {
  const { swarm, listNames } = await start();
  await swarm.deployAtomically(file(service("api")), true);
  const { cluster } = swarm;
  const { end } = cluster.plan;
  cluster.plan = {
    ...cluster.plan,
    end: (task) =>
      task.serviceName === "st_backend" ? { afterMs: 0, state: "failed" } : end(task),
  };
  await rollBack(swarm);
  await cluster.clock.advance(15_000);
  await swarm.deployAtomically(file(next), true);
  await cluster.clock.advance(60_000);
  expect([listNames(), swarm.images("st_api")]).toEqual([["st_api"], ["app:latest", "app:latest"]]);
  const history = await swarm.backend.stacks.history("st");
  expect(history.at(-1)).toMatchObject({ RollbackTo: 2, Outcome: "deployed" });
});

/** Starts a site. `run` reports ten responses of each route every 2 seconds. */
async function startWithRequests(failingNames: string[], text?: string) {
  const { swarm, listNames } = await start(text);
  const { cluster } = swarm;
  const view = cluster.store.view();
  const settings = { ...getHttpSettings(view), constraints: ["node.hostname==n1"] };
  cluster.proposer.commit([writeHttpState(view, { settings })]);
  await swarm.settle();
  let leader = startLeader(cluster, ["n1", "n2", "n3"]);
  const elect = (): void => {
    leader.stop();
    leader = startLeader(cluster, ["n1", "n2", "n3"]);
  };
  const run = async (seconds: number) => {
    for (let second = 0; second < seconds; second += 2) {
      await cluster.clock.advance(2_000);
      const samples = resolveRoutes(cluster.store.view(), "a.test").map(({ path, service }) => {
        const errors = failingNames.includes(service?.spec.name ?? "") ? 10 : 0;
        const counts = { ...noTraffic, statuses: [0, 10 - errors, 0, 0, errors] };
        const serviceId = service?.id ?? "";
        return { route: `a.test${path}`, serviceId, isCanary: false, taskIds: [], counts };
      });
      leader.agent("n1").deliver({ kind: "http-traffic", samples });
    }
  };
  await run(20);
  return { swarm, listNames, elect, run };
}

test.each([
  ["a renamed service", [service("api")]],
  ["a service that takes a path", [service("backend"), service("api", "app", "a.test/api:80")]],
])("the server errors of %s fail the deployment", async (_, services) => {
  const { swarm, listNames, run } = await startWithRequests(["st_api"]);
  await swarm.begin(file(...services), true);
  await run(30);
  expect(await swarm.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
  expect(listNames()).toEqual(["st_backend"]);
  expect(
    swarm.cluster.store.view().table("deployments").get("stack/st/2")?.failure?.message,
  ).toMatch(/^service st_api: \d+ of \d+ requests got a 5xx status \(100%\), compared with 0%/);
});

test.each([
  ["has no errors", []],
  ["corrects the errors of the old one", ["st_backend"]],
  ["has the errors that the old one had", ["st_backend", "st_api"]],
])("a renamed service that %s is deployed without a delay", async (_, failingNames) => {
  const { swarm, listNames, run } = await startWithRequests(failingNames);
  await swarm.begin(file(service("api")), true);
  await run(8);
  expect([listNames(), await swarm.outcomes()]).toEqual([["st_api"], ["deployed", "deployed"]]);
});

test("the server errors of a renamed service with a volume bring the old one back", async () => {
  const withData = (name: string) =>
    `${file(service(name))}volumes: {data: {}}\n`
      .replace("replicas: 2", "replicas: 1")
      .replace("image:", "volumes: ['data:/data'], image:");
  const { swarm, listNames, run } = await startWithRequests(["st_api"], withData("backend"));
  await swarm.begin(withData("api"), true);
  await run(40);
  expect(await swarm.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
  expect(listNames()).toEqual(["st_backend"]);
});

test("a version that was rolled back is not blamed for the errors of the next one", async () => {
  const failingNames: string[] = [];
  const { swarm, run } = await startWithRequests(failingNames);
  await swarm.begin(file(service("backend", "app:2")));
  await run(2);
  failingNames.push("st_backend");
  for (let count = 0; count < 10 && (await swarm.outcomes()).length < 3; count++) await run(2);
  await swarm.cluster.clock.advance(15_000);
  await swarm.begin(file(service("backend", "app:3")));
  await swarm.cluster.clock.advance(15_000);
  await run(60);
  expect(swarm.service("st_backend").failingRoutes?.[0]?.deployment).toEqual({
    stack: "st",
    revision: 4,
    goodRevision: 3,
  });
});

test("a renamed service is watched for its monitor period", async () => {
  const failingNames: string[] = [];
  const { swarm, listNames, run } = await startWithRequests(failingNames);
  const watched = service("api").replace("replicas:", "update_config: {monitor: 30s}, replicas:");
  await swarm.begin(file(watched), true);
  await run(20);
  failingNames.push("st_api");
  await run(30);
  expect(listNames()).toEqual(["st_backend"]);
});

test("a new leader waits for the responses of a renamed service", async () => {
  const site = await startWithRequests(["st_api"]);
  const { swarm, listNames, run } = site;
  await swarm.begin(file(service("api")), true);
  await swarm.cluster.clock.advance(4_000);
  site.elect();
  await run(40);
  expect(listNames()).toEqual(["st_backend"]);
});

test("a deployment of another service does not end the wait for these responses", async () => {
  const { swarm, listNames, run } = await startWithRequests(["st_api"]);
  await swarm.begin(file(service("api")), true);
  await run(4);
  await swarm.begin(file(service("api"), "  other: {image: app}\n"), true);
  await run(40);
  expect(listNames()).toEqual(["st_backend"]);
});

test("a rollback removes the renamed service first if it has the same published port", async () => {
  const published = (name: string) => service(name).replace("image:", "ports: ['8080:80'], image:");
  const { swarm, listNames } = await start(file(published("backend")));
  await swarm.backend.stacks.deploy(defineStack(file(published("api")), true), noOptions);
  await swarm.settle();
  const plan = await swarm.backend.stacks.planRollback("st", null, planOptions);
  expect(JSON.stringify(plan)).not.toContain("is removed only");
  await swarm.backend.stacks.rollBack("st", null, noOptions);
  expect(listNames()).toEqual(["st_backend"]);
});

test("without --prune, the refusal advises it", async () => {
  const { swarm } = await start();
  await expect(swarm.begin(file(service("api")))).rejects.toThrow(
    /st_backend already has the route.* deploy the stack with --prune$/,
  );
});

test("neither a second service nor another stack gets the route", async () => {
  const { swarm } = await start();
  await expect(swarm.begin(file(service("api"), service("web")), true)).rejects.toThrow(
    "already has the route",
  );
  const other = (text: string) =>
    swarm.backend.stacks.deploy(defineStack(text, true, "blog"), {
      ...noOptions,
      atomic: { wantsBackup: false },
    });
  await other(file(service("backend", "app", "b.test:80")));
  await swarm.begin(file(service("api")), true);
  await expect(other(file(service("api")))).rejects.toThrow("belongs to another stack");
});
