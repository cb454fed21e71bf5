/**
 * Gives each node of a swarm each condition for two minutes, under load and while an update runs.
 * The node's readings are simulated, and the production code turns them into conditions.
 * cluster-tests/failures/node-conditions.cluster.ts causes each of them on a real kernel.
 */
import { expect, test } from "vitest";
import { images } from "../soak/stack-file.ts";
import { assess, type Readings } from "../src/daemon/conditions/assess.ts";
import { ConditionTracker } from "../src/daemon/conditions/tracker.ts";
import { wakeAligned } from "../src/lib/clock.ts";
import { conditionWarnings } from "../src/manager/condition-warnings.ts";
import { conditionsOf } from "../src/model/node-conditions.ts";
import { type PartsWrapper, runScript, type ScriptedSwarm } from "./scripted-swarm.ts";

const port = 8_040;
const replicas = 5;
const holdMs = 120_000;
const measureIntervalMs = 2_000;

const disk = { sizeBytes: 6e8, availableBytes: 5e8, level: "enough" } as const;
const probe = { errorCode: null, durationMs: 0, pendingMs: 0 };
const healthy = {
  disk: { ...disk, inodes: { total: 40_000, free: 39_000 } },
  hasRefusedForSpace: false,
  probe,
  memory: { total: 1e9, free: 8e8 },
  memoryStallPercent: 0,
  processIds: { total: 4_096, free: 4_000 },
  hungMounts: [],
} satisfies Partial<Readings>;

interface Fault {
  readonly kind: string;
  readonly readings?: Partial<Readings>;
  /** The error with which the node fails to create containers. */
  readonly errorCode?: string;
  readonly saveLatencyMsMax?: number;
  readonly clockOffsetMs?: number;
  readonly details: RegExp;
}

const faults: readonly Fault[] = [
  {
    kind: "disk-full",
    readings: { disk: { ...healthy.disk, availableBytes: 0, level: "full" } },
    errorCode: "ENOSPC",
    details: /0 ?B of 600 ?MB free/,
  },
  {
    kind: "inodes",
    readings: { disk: { ...disk, inodes: { total: 40_000, free: 0 } } },
    errorCode: "ENOSPC",
    details: /0 of 40000 inodes free/,
  },
  {
    kind: "read-only-disk",
    readings: { probe: { ...probe, errorCode: "EROFS" } },
    errorCode: "EROFS",
    details: /read-only file system/,
  },
  {
    kind: "slow-disk",
    readings: { probe: { ...probe, durationMs: 3_000 } },
    saveLatencyMsMax: 3_000,
    details: /takes \d+ s or longer/,
  },
  {
    kind: "memory-pressure",
    readings: { memory: { total: 1e9, free: 1e7 } },
    details: /of memory is available/,
  },
  {
    kind: "process-ids",
    readings: { processIds: { total: 4_096, free: 0 } },
    errorCode: "EAGAIN",
    details: /\d+ of \d+ process IDs are free/,
  },
  {
    kind: "clock-offset",
    clockOffsetMs: 3 * 3_600_000,
    details: /3 hours ahead of the other nodes/,
  },
];

/** Measures each node as its daemon would. `active` has the fault of each sick node. */
function measureNodes(active: ReadonlyMap<string, Fault>): PartsWrapper {
  return (parts, { host, conditions }, clock) => {
    const tracker = new ConditionTracker();
    const measure = () => {
      const { clockOffsetMs } = conditions;
      const findings = assess({ ...healthy, clockOffsetMs, ...active.get(host)?.readings });
      tracker.update(findings, (clock.monotonic ?? clock).now());
      conditions.replace(tracker.conditions);
    };
    const schedule = () =>
      wakeAligned(clock, measureIntervalMs, () => {
        measure();
        schedule();
      });
    schedule();
    conditions.onExamine = measure;
    const create: typeof parts.executor.create = async (...args) => {
      const code = active.get(host)?.errorCode;
      if (code !== undefined) throw Object.assign(new Error(`creating: ${code}`), { code });
      return await parts.executor.create(...args);
    };
    // A heartbeat has the time only beside the load.
    const load = () => ({ cpuShare: 0, memoryShare: 0 });
    return { ...parts, load, executor: { ...parts.executor, create } };
  };
}

/** Replaces all tasks of the service, and returns their nodes. */
async function update(swarm: ScriptedSwarm): Promise<readonly string[]> {
  const old = swarm.running("web").map(({ id }) => id);
  await swarm.shoal("service update -d --no-resolve-image --force web");
  await swarm.until("the update to complete", () => {
    const [service] = swarm.view.table("services").by("name", "web");
    const isNew = swarm.running("web").every(({ id }) => !old.includes(id));
    return isNew && service?.updateStatus?.state === "completed";
  });
  return listHosts(swarm);
}

const listHosts = (swarm: ScriptedSwarm) => swarm.running("web").map((task) => swarm.hostOf(task));

const roles: Readonly<Record<string, (swarm: ScriptedSwarm) => string | undefined>> = {
  "the leader": ({ leader }) => leader,
  "a follower": ({ leader, site }) => site.managers.find((name) => name !== leader),
  "a worker": ({ site }) => site.workers[0],
};

const cases = faults.flatMap((fault) => Object.entries(roles).map((role) => ({ fault, role })));

for (const [seed, { fault, role }] of cases.entries()) {
  const { kind, details } = fault;
  const [roleName, findNode] = role;
  test(`with ${kind} on ${roleName}, an update completes, a killed task is replaced, and a warning names the node`, () => {
    const active = new Map<string, Fault>();
    return runScript(seed, measureNodes(active), async (swarm) => {
      const { site } = swarm;
      const sick = findNode(swarm) ?? "";
      const machine = swarm.machine(sick);
      swarm.manager = site.managers.find((name) => name !== sick) ?? "";
      await swarm.shoal(
        `service create -d --no-resolve-image --name web --replicas ${replicas} -p ${port}:80 --update-monitor 1s --restart-delay 200ms ${images.server} web`,
      );
      await swarm.until("all tasks", () => swarm.running("web").length === replicas);
      expect(listHosts(swarm)).toContain(sick);
      const nodes = [...site.managers, ...site.workers];
      const stop = swarm.repeat(100, (count) =>
        site.request(nodes[count % nodes.length] ?? "", port, "/"),
      );
      const endsAt = site.now() + holdMs;
      active.set(sick, fault);
      machine.disk.saveLatencyMsMax = fault.saveLatencyMsMax ?? 0;
      machine.setClockOffset(fault.clockOffsetMs ?? 0);

      // The update begins before the managers know of the condition.
      const hosts = await update(swarm);
      const warning = await swarm.until("the warning", () =>
        conditionWarnings(swarm.view, "").find((text) =>
          text.includes(`Node ${sick} has the condition ${kind}`),
        ),
      );
      expect(warning).toMatch(details);
      expect(warning).toMatch(/The node gets (no new|only) tasks/);
      // The node may have taken a task before its condition began.
      if (hosts.includes(sick)) await update(swarm);
      await swarm.replaceTask("web");
      expect(listHosts(swarm)).not.toContain(sick);
      const explanation = await swarm.shoal("service explain web");
      expect(explanation).toMatch(/^web: healthy: /);
      expect(explanation).toContain(`Node ${sick}: ${kind}: `);
      expect(swarm.tasks("web").map(({ status }) => status.state)).not.toContain("rejected");
      const tasks = swarm.running("web");
      expect(tasks).toHaveLength(replicas);
      const { count, failures } = await stop();
      // Only the requests to the killed task may fail.
      expect(failures.length, failures[0]?.reason).toBeLessThanOrEqual(Math.max(10, count * 0.02));

      await site.sleep(Math.max(0, endsAt - site.now()));
      expect(swarm.running("web").map(({ id }) => id)).toEqual(tasks.map(({ id }) => id));
      active.clear();
      machine.disk.saveLatencyMsMax = 0;
      machine.setClockOffset(0);
      await swarm.until("all nodes to be well", () =>
        [...swarm.view.table("nodes").all()].every(
          (node) => node.state === "ready" && conditionsOf(node).length === 0,
        ),
      );
    });
  });
}
