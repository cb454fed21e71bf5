/**
 * Interrupts each kind of atomic deployment in each of its phases, while customers place orders. The
 * stack has the shape of examples/django, which cluster-tests/examples interrupts on real nodes.
 */
import { expect, test } from "vitest";
import { timedOutCode } from "../soak/site.ts";
import { backupSecret, images } from "../soak/stack-file.ts";
import { type RolloutPhase, toRollout } from "../src/features/stacks/model/rollout.ts";
import type { RevisionJson } from "../src/features/stacks/model/stack-plan.ts";
import { present } from "../src/lib/assert.ts";
import type { TaskSpec } from "../src/model/task.ts";
import { holdWhile, type PartsWrapper, runScript, type ScriptedSwarm } from "./scripted-swarm.ts";

type Kind = "good" | "failed migration" | "crashing worker" | "status 500" | "rollback";
type Phase = "images" | "backup" | "steps" | "update" | "return";
type Fault = "power cut of the leader" | "loss of the step's node" | "Ctrl-C";

const phasesByKind: Readonly<Record<Kind, readonly Phase[]>> = {
  good: ["images", "backup", "steps", "update"],
  "failed migration": ["images", "backup", "steps", "return"],
  "crashing worker": ["images", "backup", "steps", "update", "return"],
  "status 500": ["images", "backup", "steps", "update", "return"],
  rollback: ["return"],
};

/** What a failed deployment prints about its cause. Simulated tasks have no output. */
const causes: Readonly<Partial<Record<Kind, RegExp>>> = {
  "failed migration": /step.*shop_web|shop_web.*step/,
  "crashing worker": /shop_worker.*exit/,
  "status 500": /HTTP errors/,
};

const cases = (Object.keys(phasesByKind) as Kind[]).flatMap((kind) => {
  const faults: (readonly [Fault, Phase])[] = [
    ...phasesByKind[kind].map((phase) => ["power cut of the leader", phase] as const),
    ["Ctrl-C", kind === "rollback" ? "return" : "steps"],
    ...(kind === "rollback" ? [] : [["loss of the step's node", "steps"] as const]),
  ];
  return faults.map(([fault, phase]) => ({ kind, fault, phase }));
});

const replicas = { shop_web: 2, shop_worker: 1 } as const;
const databasePort = 8_000;
/** The proxies may send requests to the tasks of a dead node for this long. */
const detectionMsMax = 10_000;
const deploy = "stack deploy --atomic --wait --resolve-image never -c - shop";

function renderStack(release: number, kind: Kind): string {
  const app = (name: string, variables: object, deploy: object) => ({
    image: `localhost:9/shop:${release}`,
    environment: { NAME: name, RELEASE: String(release), ...variables },
    deploy: { placement: { constraints: ["node.role==manager"] }, ...deploy },
  });
  const restarts = { restart_policy: { delay: "1s" } };
  const order = { order: "start-first" };
  const migration = { MIGRATION: kind === "failed migration" ? "broken" : "good" };
  const services = {
    web: {
      ...app("web", kind === "status 500" ? { STATUS: "500" } : {}, {
        ...restarts,
        replicas: replicas.shop_web,
        update_config: order,
        rollback_config: order,
        labels: { "shoal.http": "shop.test:80", "shoal.ready": "http://:80/" },
      }),
      pre_start: [{ command: ["/server", "once"], environment: migration }],
    },
    worker: {
      ...app("worker", kind === "crashing worker" ? { FLAW: "crash" } : {}, restarts),
      depends_on: ["web"],
    },
    report: app(
      "report",
      {},
      {
        mode: "replicated-job",
        restart_policy: { condition: "none" },
        labels: { "shoal.schedule": "0 6 * * *" },
      },
    ),
    // The database runs on a worker, which no fault affects.
    db: {
      image: images.server,
      command: ["/server", "database"],
      ports: [`${databasePort}:80`],
      volumes: ["db:/data"],
      deploy: { placement: { constraints: ["node.role==worker"] } },
    },
  };
  const labels = { "shoal.volume": "follow", "shoal.backup": backupSecret };
  return JSON.stringify({ version: "3.13", services, volumes: { db: { labels } } });
}

/** Keeps the managers from learning that a process has ended, which holds the release steps. */
const holdExits =
  (isHeld: () => boolean): PartsWrapper =>
  (parts, _machine, clock) => {
    const wait: typeof parts.executor.wait = async (...args) => {
      const exit = await parts.executor.wait(...args);
      await holdWhile(clock, isHeld);
      return exit;
    };
    return { ...parts, executor: { ...parts.executor, wait } };
  };

const releaseOf = ({ container }: TaskSpec) => Number(/shop:(\d+)/.exec(container.image)?.[1]);

/** Returns the release of each step that has begun, or of each that has succeeded. */
const listSteps = ({ site }: ScriptedSwarm, event: "begin" | "end") =>
  site.journal.filter((entry) => entry.event === event).map(({ release }) => Number(release));

function listRevisions({ view }: ScriptedSwarm) {
  return [...view.table("stackRevisions").all()].sort((a, b) => a.number - b.number);
}

/** Returns the phase of an atomic deployment as the API reports it. */
function findPhase({ view }: ScriptedSwarm, number: number): RolloutPhase | undefined {
  const deployment = view.table("deployments").get(`stack/shop/${number}`);
  return deployment && toRollout(deployment)?.phase;
}

/** Returns true if the specs and the tasks of the application have this release. */
function hasRelease(swarm: ScriptedSwarm, release: number): boolean {
  const specs = [...swarm.view.table("services").all()].map(({ spec }) => spec);
  const hasTasks = ([name, count]: readonly [string, number]) => {
    const live = swarm.tasks(name).filter(({ desired }) => desired === "running");
    const isGood = live.every(
      ({ spec, status }) => releaseOf(spec) === release && status.state === "running",
    );
    return isGood && live.length === count;
  };
  return (
    specs.every(({ name, task }) => name === "shop_db" || releaseOf(task) === release) &&
    Object.entries(replicas).every(hasTasks)
  );
}

for (const [seed, { kind, fault, phase }] of cases.entries()) {
  test(`${kind}, ${fault} in the phase ${phase}`, () => {
    let areStepsHeld = false;
    const wrap = holdExits(() => areStepsHeld);
    return runScript(seed, wrap, async (swarm) => {
      const { site, leader } = swarm;
      // The client stays on a node that survives.
      if (fault !== "loss of the step's node")
        swarm.manager = site.managers.find((name) => name !== leader) ?? "";
      await swarm.shoal(`secret create ${backupSecret} -`, await site.prepare());
      await swarm.shoal(deploy, renderStack(1, "good"));
      if (kind === "rollback") await swarm.shoal(deploy, renderStack(2, "good"));
      // The leader keeps its tasks but does not get the step, so that each fault hits only one of them.
      await swarm.shoal(`node update --availability pause ${leader}`);

      const orders: string[] = [];
      const placeOrder = async (order: number) => {
        const { status, body } = await site.visit(swarm.manager, { host: "shop.test", path: "/" });
        if (status !== 200) throw new Error(`status ${status}`);
        await site.request(swarm.manager, databasePort, `/add/${order}`);
        orders.push(String(order));
        return body;
      };
      const stopOrders = swarm.repeat(250, placeOrder);
      const before = listRevisions(swarm).length;
      const isAccepted = kind === "good" && fault !== "loss of the step's node";
      const revisionCount = before + (isAccepted || kind === "rollback" ? 1 : 2);
      const isInPhase = () => {
        const revisions = listRevisions(swarm);
        if (phase === "return") return revisions.length === revisionCount;
        if (findPhase(swarm, before + 1) !== phase) return false;
        if (phase === "steps") return listSteps(swarm, "begin").includes(2);
        const isNew = swarm.tasks("shop_web").some(({ spec }) => releaseOf(spec) === 2);
        return phase !== "update" || isNew;
      };

      areStepsHeld = phase === "steps";
      const line =
        kind === "rollback"
          ? "stack rollback --wait shop"
          : deploy.replace("--wait", phase === "backup" ? "--wait --backup" : "--wait");
      // At its time limit, a simulated command is interrupted as by Ctrl-C.
      const limitMs = fault === "Ctrl-C" ? 2_000 : undefined;
      const client = swarm.run(line, renderStack(2, kind), limitMs);
      let lostNode = "";
      let lostAt = Number.POSITIVE_INFINITY;
      if (fault === "Ctrl-C") {
        expect((await client).code).toBe(timedOutCode);
        expect(isInPhase()).toBe(true);
      } else {
        await swarm.until(`the phase ${phase}`, isInPhase, 10);
        const step = swarm.view.table("tasks").get(site.journal.at(-1)?.task ?? "");
        lostNode =
          fault === "power cut of the leader" ? leader : swarm.hostOf(present(step, "a step"));
        lostAt = site.now();
        await site.inject(lostNode, "kill");
        await swarm.until("a leader", () => swarm.cluster.leader());
      }
      areStepsHeld = false;
      const { code, out, err } = await client;
      const output = out + err;
      if (fault !== "Ctrl-C") expect(code, output).toBe(isAccepted || kind === "rollback" ? 0 : 1);
      const readHistory = () =>
        site.get<RevisionJson[]>(swarm.manager, "/shoal/v1/stacks/shop/history");
      const deadline = site.now() + 90_000;
      for (; ; await site.sleep(1_000)) {
        const history = await readHistory();
        if (history.length === revisionCount && history.at(-1)?.Outcome === "deployed") break;
        expect(site.now(), JSON.stringify(history)).toBeLessThan(deadline);
      }
      // A deployment can end before the loss of a node is noticed.
      if (lostNode !== "") await site.sleep(Math.max(0, lostAt + detectionMsMax - site.now()));
      const { failures } = await stopOrders();

      const cause = causes[kind];
      if (fault === "loss of the step's node") expect(output).toContain("outcome unknown");
      else if (cause !== undefined) {
        expect(findPhase(swarm, before + 1)).toBe("failed");
        if (fault !== "Ctrl-C") expect(output).toMatch(cause);
      }
      const unexplained = failures.filter(
        ({ at, reason }) =>
          !(at >= lostAt && at <= lostAt + detectionMsMax) &&
          !(kind === "status 500" && reason === "Error: status 500"),
      );
      expect(unexplained, `the node was lost at ${lostAt}\n${output}`).toEqual([]);
      const goodRelease = isAccepted ? 2 : 1;
      await swarm.until(`release ${goodRelease}`, () => hasRelease(swarm, goodRelease));
      for (const name of Object.keys(replicas)) await swarm.replaceTask(name);
      expect(hasRelease(swarm, goodRelease)).toBe(true);
      expect(await placeOrder(0)).toBe(`web ${goodRelease}`);
      const stored = await site.request(swarm.manager, databasePort, "/rows");
      expect(stored.split("\n")).toEqual(orders);
      const hasMigrated = kind !== "failed migration" && fault !== "loss of the step's node";
      expect(listSteps(swarm, "end")).toEqual(hasMigrated ? [1, 2] : [1]);
      if (lostNode !== "") {
        await site.heal(lostNode, "kill");
        await swarm.nodeIs(lostNode, "ready");
        // The node that returns must not repeat a step.
        await site.sleep(2_000);
      }
      expect(listSteps(swarm, "begin")).toEqual([1, 2]);
    });
  });
}
