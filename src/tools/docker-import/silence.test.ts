/**
 * Every connection of an import accepts a request and then falls silent. Each test checks that the
 * command ends, in which engine the group runs afterward, and that the advised command completes it.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, type TestContext, test, vi } from "vitest";
import { errorMessage } from "../../lib/errors.ts";
import { handOverVolumes } from "./finish.ts";
import { readJournal } from "./journal.ts";
import { adviseOnLostNode } from "./lost-nodes.ts";
import { copyContainerImage, copyServiceImage } from "./prepare/images.ts";
import { Session } from "./session.ts";
import { check, goBack } from "./steps.ts";
import { switchGroup } from "./switch/switch.ts";
import {
  addGroup,
  createScriptedSwarm,
  planService,
  runContainer,
  type ScriptedSwarm,
} from "./testing/scripted-swarm.ts";
import { importLabel } from "./types.ts";
import { watch } from "./watchdog.ts";

vi.hoisted(() => vi.resetModules());
afterAll(() => {
  vi.doUnmock("./limits.ts");
  vi.resetModules();
});
vi.mock("./limits.ts", async (importOriginal) => ({
  ...(await importOriginal<object>()),
  requestTimeoutMs: 2_000,
  slowRequestTimeoutMs: 2_000,
  imageIdleMs: 2_000,
  heartbeatIntervalMs: 400,
  // This cancels most of the default grace period.
  taskEndMs: -9_500,
  settleMs: 0,
  backSettleMs: 0,
}));
vi.setConfig({ maxConcurrency: 30 });

const everything = ["far", "near", "web"];
const listRunning = ({ a, b }: ScriptedSwarm) => ({
  docker: [...a.docker.listRunning(), ...b.docker.listRunning()].sort(),
  shoal: [...a.shoal.listRunning(), ...b.shoal.listRunning()].sort(),
});
const getFailure = (work: Promise<unknown>) => work.then(() => "it succeeded", errorMessage);

function heal({ a, b, link }: ScriptedSwarm): void {
  for (const engine of [a.docker, a.shoal, b.docker, b.shoal]) engine.intercept = () => undefined;
  link.isCut = () => false;
}

/** Cuts the present and all later connections to b. */
function cutLinkAt({ link }: ScriptedSwarm, pattern: RegExp): void {
  link.isCut = (request) => {
    if (pattern.test(request)) link.isCut = () => true;
    return pattern.test(request);
  };
}

async function createSwitchedGroup(context: TestContext) {
  const swarm = await createScriptedSwarm(context);
  const record = addGroup(swarm);
  await switchGroup(swarm.session, record, false);
  return { swarm, record, session: swarm.session };
}

describe.concurrent("a silent side", () => {
  test.for(["docker", "shoal"] as const)("ends check (%s)", async (engine, context) => {
    const { a, session } = await createScriptedSwarm(context);
    session.journal.nodes = [];
    a[engine].fallSilentAt(/./);
    const result = await check(session).then(({ obstacles }) => obstacles.join(), errorMessage);
    expect(result).toMatch(/does not respond: .*sock: no complete response in 2 s/);
  });

  test.for<[string, (swarm: ScriptedSwarm) => void, RegExp]>([
    ["dockerd", ({ b }) => b.docker.fallSilentAt(/\/get$/), /b-docker.sock: no data for 2 s/],
    ["shoald", ({ b }) => b.shoal.fallSilentAt(/\/load/), /b-shoal.sock: no data for 2 s/],
    [
      "ssh",
      (swarm) => cutLinkAt(swarm, /copyImage/),
      /cannot reach node b .*no response for 2.4 s/,
    ],
  ])("ends the copy of an image (%s)", async ([, fault, message], context) => {
    const swarm = await createScriptedSwarm(context);
    swarm.b.docker.images.set("app", { Id: "app", RootFS: {} });
    fault(swarm);
    const container = runContainer(swarm, "b", "far");
    expect(await getFailure(copyContainerImage(swarm.session, container))).toMatch(message);
  });

  test("ends the copy of an image from another node", async (context) => {
    const { b, session, link, directory } = await createScriptedSwarm(context);
    for (const { images } of [b.docker, b.shoal]) images.set("app", { Id: "app", RootFS: {} });
    link.isCut = () => {
      writeFileSync(join(directory, "ssh"), "exec sleep 1000");
      return false;
    };
    const service = planService("web", "app", [{ node: "b", imageId: "app" }]);
    expect(await getFailure(copyServiceImage(session, service, () => {}))).toMatch(
      /cannot copy image app from b: .*no data for 2 s/,
    );
  });

  test.for<[string, (swarm: ScriptedSwarm) => void, string[], string[], "docker" | "shoal"]>([
    ["dockerd stops", ({ b }) => b.docker.fallSilentAt(/\/stop/), everything, [], "docker"],
    ["ssh stops", (swarm) => cutLinkAt(swarm, /\/stop/), everything, [], "docker"],
    ["shoald starts", ({ b }) => b.shoal.fallSilentAt(/\/start/), [], ["near", "web"], "shoal"],
    ["ssh starts", (swarm) => cutLinkAt(swarm, /\/start/), [], ["near", "web"], "shoal"],
    ["the manager creates", ({ a }) => a.shoal.fallSilentAt(/services\/create/), [], [], "shoal"],
  ])("leaves a switch to the watchdog (%s)", async ([, fault, docker, shoal, engine], context) => {
    const swarm = await createScriptedSwarm(context);
    fault(swarm);
    const message = await getFailure(switchGroup(swarm.session, addGroup(swarm), false));
    expect(message).toContain('run "shoal import docker back shop"');
    expect(listRunning(swarm)).toEqual({ docker, shoal });
    heal(swarm);
    await watch(swarm.session.settings, false);
    expect(listRunning(swarm)).toEqual({ docker: [], shoal: [], [engine]: everything });
  });

  test("does not keep a group from Docker if Shoal has not started it", async (context) => {
    const swarm = await createScriptedSwarm(context);
    swarm.a.shoal.intercept = () =>
      swarm.a.docker.listRunning().length === 0 ? "silence" : undefined;
    expect(await getFailure(switchGroup(swarm.session, addGroup(swarm), false))).toMatch(
      /shoald on a does not respond.*\nThe group is back in Docker/,
    );
    expect(listRunning(swarm)).toEqual({ docker: everything, shoal: [] });
  });

  test("gets no new task until it has confirmed the end of the old one", async (context) => {
    const swarm = await createScriptedSwarm(context);
    const { docker } = swarm.a;
    const stopping = { DesiredState: "shutdown", Status: { State: "running" } };
    docker.documents.set("/tasks", [
      { ID: "old", ServiceID: "web", NodeID: "docker-b", ...stopping },
    ]);
    swarm.b.docker.intercept = (request) =>
      request.endsWith("/stop") ? { status: 500, body: { message: "busy" } } : undefined;
    expect(await getFailure(switchGroup(swarm.session, addGroup(swarm), false))).toContain(
      "b has not confirmed that the old task of service web has stopped",
    );
    const readConstraints = () => docker.services.get("web")?.TaskTemplate.Placement?.Constraints;
    expect(readConstraints()).toEqual(["node.id!=docker-b"]);
    docker.documents.delete("/tasks");
    await watch(swarm.session.settings, false);
    expect(readConstraints()).toBeUndefined();
    expect(listRunning(swarm)).toEqual({ docker: everything, shoal: [] });
  });

  test("is replaced with a new connection, over which the group goes back", async (context) => {
    const swarm = await createScriptedSwarm(context);
    swarm.link.isCut = (request) => request.includes("new-far/start");
    expect(await getFailure(switchGroup(swarm.session, addGroup(swarm), false))).toContain(
      "The group is back in Docker",
    );
    expect(listRunning(swarm)).toEqual({ docker: everything, shoal: [] });
  });

  test("makes back start the group in Shoal again", async (context) => {
    const { swarm, session } = await createSwitchedGroup(context);
    swarm.b.shoal.intercept = (request) =>
      request.includes("/containers/json") ? "silence" : undefined;
    expect(await getFailure(goBack(session, ["shop"], false))).toContain(
      'For now, it is in Shoal. Repair the cause and run "shoal import docker back shop".',
    );
    expect(listRunning(swarm)).toEqual({ docker: [], shoal: everything });
    heal(swarm);
    await goBack(session, ["shop"], false);
    expect(listRunning(swarm)).toEqual({ docker: everything, shoal: [] });
  });

  test("that is lost for good can be removed from both swarms", async (context) => {
    const { swarm, session } = await createSwitchedGroup(context);
    cutLinkAt(swarm, /./);
    const error = await goBack(session, ["shop"], false).catch((cause) => cause);
    expect(adviseOnLostNode(session, error)).toContain(
      '"docker node rm --force b" and "shoal node rm --force b"',
    );
    swarm.a.docker.documents.set("/nodes", [{ ID: "docker-a" }]);
    expect(await getFailure(goBack(session, ["shop"], true))).toContain("cannot reach node b");
    swarm.a.shoal.documents.set("/nodes", [{ ID: "shoal-a" }]);
    expect(await getFailure(goBack(session, ["shop"], false))).toMatch(
      /container far on b; "shoal import docker back --force shop"/,
    );
    await goBack(session, ["shop"], true);
    expect(listRunning(swarm).docker).toEqual(["near", "web"]);
    expect(session.journal.groups).toEqual([]);
  });

  test.for<[string, string[]]>([
    ["stageCopy", ["near", "web"]],
    ["activateCopy", []],
  ])(
    "ends the copy of a volume in %s, and the group starts again",
    async ([operation, running], context) => {
      const { swarm, record, session } = await createSwitchedGroup(context);
      const docker = mkdtempSync("/dev/shm/shoal-import-");
      context.onTestFinished(() => rmSync(docker, { recursive: true }));
      const [source, target] = [join(docker, "_data"), join(swarm.directory, "db/_data")];
      for (const path of [source, join(swarm.directory, "db")]) mkdirSync(path);
      symlinkSync(source, target);
      const volume = {
        Name: "db",
        Driver: "local",
        Mountpoint: target,
        Labels: { [importLabel]: "test" },
      };
      swarm.b.shoal.volumes.set("db", volume);
      const planned = {
        node: "b",
        name: "db",
        labels: {},
        options: {},
        directory: source,
        isManaged: false,
      };
      record.plan = { ...record.plan, volumes: [planned] };
      cutLinkAt(swarm, new RegExp(operation));
      expect(await getFailure(handOverVolumes(session, record))).toMatch(
        /cannot reach node b[\s\S]*run "shoal import docker finish" again/,
      );
      expect(listRunning(swarm).shoal).toEqual(running);
      heal(swarm);
      await watch(session.settings, false);
      expect(listRunning(swarm).shoal).toEqual(everything);
      writeFileSync(join(target, "rows"), "written after the failure");
      const next = new Session(
        session.settings,
        await readJournal(session.settings.stateDirectory),
      );
      context.onTestFinished(() => next.close());
      for (const group of next.journal.groups) await handOverVolumes(next, group);
      rmSync(source, { recursive: true });
      expect(readFileSync(join(target, "rows"), "utf8")).toBe("written after the failure");
      expect(listRunning(swarm).shoal).toEqual(everything);
    },
  );
});

test("a container that cannot start keeps neither the others nor the import stuck", async (context) => {
  const { swarm, session } = await createSwitchedGroup(context);
  const refusal = { status: 500, body: { message: "no such device" } };
  swarm.b.docker.intercept = (request) => (request.endsWith("/start") ? refusal : undefined);
  expect(await getFailure(goBack(session, ["shop"], false))).toContain(
    '"shoal import docker back --force shop"',
  );
  expect(listRunning(swarm)).toEqual({ docker: ["near", "web"], shoal: [] });
  expect(await getFailure(goBack(session, ["shop"], true))).toBe(
    "group shop is back in Docker, but does not run: dockerd on b: no such device",
  );
  expect(session.journal.groups).toEqual([]);
});

test.for([
  ["Host key verification failed.", "add it to known_hosts"],
  ["root@b: Permission denied (publickey).", "--node b=USER@HOST --sudo"],
  ["sudo: a password is required", "allow sudo without a password"],
])("ssh's error %s is not blamed on dockerd", async ([stderr, advice], context) => {
  const { session, directory } = await createScriptedSwarm(context);
  writeFileSync(join(directory, "ssh"), `echo '${stderr}' >&2; exit 255`);
  const message = await getFailure(session.docker("b").get("/version"));
  expect(message).toMatch(/^cannot reach node b with "sh \S+ root@b shoal import docker agent"/);
  expect(message).toContain(advice);
});
