/**
 * Interrupts releases of examples/django with each kind of fault, while customers place orders. It
 * needs `script/test --long`. sim/release-faults.sim.ts has every kind of release in every phase.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { parse, stringify } from "yaml";
import { isLong, until } from "../lib/command.ts";
import { hasDjango } from "../lib/example-images.ts";
import { pidsOf } from "../lib/kill.ts";
import { hasPostgres } from "../lib/postgres-image.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { causes, deploymentMsMax, type ReleaseKind, Shop } from "./django-shop.ts";

type Phase = "backup" | "steps" | "return";
type Fault = "power cut of the leader" | "loss of the step's node" | "Ctrl-C";

interface Revision {
  readonly Revision: number;
  readonly Outcome: string;
  readonly Rollout?: { readonly Phase: string; readonly Message: string };
}

const cases: readonly { kind: ReleaseKind; fault: Fault; phase: Phase }[] = [
  { kind: "good", fault: "power cut of the leader", phase: "backup" },
  { kind: "crashing worker", fault: "power cut of the leader", phase: "return" },
  { kind: "good", fault: "loss of the step's node", phase: "steps" },
  { kind: "failed migration", fault: "Ctrl-C", phase: "steps" },
];

/** The proxies may send requests to the tasks of a dead node for this long. */
const detectionMsMax = 10_000;

describe.runIf(isLong && hasDjango && hasPostgres)("Django", { timeout: 400_000 }, () => {
  // The database runs on the worker, which no fault affects.
  const swarm = testSwarm("djfaults", 3, 1);
  const shop = new Shop(swarm);
  let goodRelease = "1";

  /** Returns the revisions after this one, oldest first. */
  async function readRevisions(after = 0): Promise<readonly Revision[]> {
    const all = await swarm.api<Revision[]>(shop.manager, "/shoal/v1/stacks/shop/history");
    return all.filter((one) => one.Revision > after).sort((a, b) => a.Revision - b.Revision);
  }

  function startClient(release: string, args: readonly string[]) {
    const env = { ...process.env, ...shop.environment };
    const options = { env, cwd: shop.directoryOf(release), timeout: deploymentMsMax };
    const child = spawn("sh", ["-c", 'exec shoal stack "$@" 2>&1', "sh", ...args], options);
    onTestFinished(() => void child.kill("SIGKILL"));
    const result = Promise.all([text(child.stdout), once(child, "exit")]);
    return { child, result: result.then(([output, [code]]) => ({ output, code })) };
  }

  /** Returns true once the command that follows revision `before` is in this phase. */
  async function isInPhase(phase: Phase, release: string, before: number) {
    const revisions = await readRevisions(before);
    if (phase === "return") return revisions.length === 2;
    if (revisions[0]?.Rollout?.Phase !== phase) return false;
    return phase !== "steps" || shop.stepRuns.includes(release);
  }

  async function findStepNode(): Promise<string | null> {
    type Task = { NodeID: string; OneOff?: { Kind: string }; Status: { State: string } };
    const tasks = await swarm.api<Task[]>(shop.manager, "/tasks");
    const step = tasks.find(
      ({ OneOff, Status }) => OneOff?.Kind === "step" && Status.State === "running",
    );
    return (await shop.services.hosts()).get(step?.NodeID ?? "") ?? null;
  }

  beforeAll(async () => {
    await shop.prepare((project) => {
      const file = parse(project, { merge: true });
      for (const [name, service] of Object.entries<{ deploy?: object }>(file.services)) {
        const constraints = [`node.role == ${name === "db" ? "worker" : "manager"}`];
        service.deploy = { ...service.deploy, placement: { constraints } };
      }
      return stringify(file);
    });
    await shop.deployFirstRelease();
  }, 300_000);
  afterAll(() => shop.close());

  for (const { kind, fault, phase } of cases) {
    test(`${kind}, ${fault} in the phase ${phase}`, async () => {
      const leader = (await swarm.leader(shop.manager)) ?? "";
      const follower = swarm.managers.find((name) => name !== leader) ?? "";
      // The client stays connected to a node that survives.
      shop.manager = fault === "loss of the step's node" ? leader : follower;
      const release = await shop.write(kind);
      const deploy = ["deploy"];
      if (phase === "backup") deploy.push("--backup");

      // The leader keeps its tasks but does not get the step, so that each fault hits only one of them.
      const setLeader = (availability: string) =>
        shop.services.docker("node", "update", "--availability", availability, leader);
      await setLeader("pause");
      const continueSteps = phase === "steps" ? shop.holdSteps() : () => {};
      const [leaderPid = 0] = await pidsOf(swarm.storage, leader, "shoald");
      expect(leaderPid).toBeGreaterThan(0);
      const before = (await readRevisions()).at(-1)?.Revision ?? 0;
      let lostNode = "";
      let lostAt = Number.POSITIVE_INFINITY;
      onTestFinished(async () => {
        continueSteps();
        if (lostNode !== "") await swarm.machine("start", lostNode);
        await swarm.allReady(shop.manager);
        await setLeader("active");
      }, 120_000);

      let output = "";
      const isAccepted = kind === "good" && fault !== "loss of the step's node";
      if (isAccepted) goodRelease = release;
      const survivors = [shop.manager, ...swarm.workers].map(
        (name) => shop.addresses.get(name) ?? "",
      );
      // A node that the previous case has restarted is ready before its proxy is.
      for (const address of survivors) {
        await until(`the site on ${address}`, () => shop.orders.place(address));
      }
      const failures = await shop.orders.during(survivors, async () => {
        const client = startClient(release, deploy);
        const hasArrived = async () => (await isInPhase(phase, release, before)) || null;
        await until(`the phase ${phase}`, hasArrived, 90_000);
        if (fault === "Ctrl-C") {
          client.child.kill("SIGINT");
          expect((await client.result).code).not.toBe(0);
        } else {
          // A phase can be shorter than the start of `shoal machine kill`.
          if (fault === "power cut of the leader") process.kill(leaderPid, "SIGSTOP");
          lostAt = Date.now();
          lostNode =
            fault === "power cut of the leader"
              ? leader
              : await until("the step's node", findStepNode);
          await swarm.machine("kill", lostNode);
          const hasLeader = async () =>
            ![null, lostNode].includes(await swarm.leader(shop.manager));
          await until("a leader", async () => (await hasLeader()) || null);
        }
        continueSteps();
        const result = await client.result;
        output = result.output;
        if (fault !== "Ctrl-C") {
          expect(result.code, output).toBe(isAccepted ? 0 : 1);
        }
        await until(
          "the last revision to be deployed",
          async () => {
            const revisions = await readRevisions(before);
            const count = isAccepted ? 1 : 2;
            if (revisions.length === count && revisions.at(-1)?.Outcome === "deployed") return true;
            throw new Error(JSON.stringify(revisions));
          },
          90_000,
        );
      });

      if (fault === "loss of the step's node") expect(output).toContain("outcome unknown");
      else if (kind !== "good") {
        const [failed] = await readRevisions(before);
        expect(failed?.Rollout?.Phase).toBe("failed");
        if (fault !== "Ctrl-C") expect(output).toMatch(causes[kind]);
      }
      const unexplained = failures.filter(
        ({ sentAt, endedAt }) => !(endedAt >= lostAt && sentAt <= lostAt + detectionMsMax),
      );
      expect(unexplained, `the node was lost at ${lostAt}\n${output}`).toEqual([]);
      const expectGoodRelease = () => shop.expectRelease(goodRelease).then(() => true);
      await until(`release ${goodRelease} on the remaining nodes`, expectGoodRelease);
      await shop.expectHealing(goodRelease);
      await shop.expectNoLostOrder();
      const hasMigrated = kind !== "failed migration" && fault !== "loss of the step's node";
      expect(await shop.hasColumn(`added_in_${release}`)).toBe(hasMigrated);
      if (lostNode !== "") await swarm.machine("start", lostNode);
      lostNode = "";
      await swarm.allReady(shop.manager);
      // This also covers steps of earlier cases that a returning node would repeat.
      expect(shop.stepRuns.at(-1)).toBe(release);
      expect(shop.stepRuns).toEqual([...new Set(shop.stepRuns)]);
    });
  }
});
