/**
 * Causes each fault in each phase of a move, and during a standby update. Afterward, the service runs
 * again without an operator, exactly one copy is writable, and it has every acknowledged write.
 * cluster-tests/volumes/volume-faults.cluster.ts shows how real copies fail.
 */
import { expect, test } from "vitest";
import { images } from "../../soak/stack-file.ts";
import type { ManagedVolumeJson } from "../../src/features/volumes/model/volume-types.ts";
import { describeSilence } from "../../src/features/volumes/node/adapters/connection-watch.ts";
import { silentMsMax } from "../../src/features/volumes/node/adapters/limits.ts";
import { present } from "../../src/lib/assert.ts";
import { failure } from "../../src/lib/errors.ts";
import { findVolume } from "../../src/manager/common/task-volumes.ts";
import { holdWhile, type PartsWrapper, runScript, type ScriptedSwarm } from "../scripted-swarm.ts";
import {
  downtimeSecondsMax,
  expectFailure,
  hasEitherOutcome,
  interruptionPattern,
  linkFaults,
  type MovePhase,
  movePhases,
  nodeFaults,
  programFaults,
  type VolumeFault,
} from "./move-faults.ts";

const port = 8_000;
const writeIntervalMs = 200;

const furtherFaults: Readonly<Record<MovePhase, readonly VolumeFault[]>> = {
  // The target's copy client repeats a live pass that the source ends, and it is not simulated.
  copying: ["target program is killed"],
  stopping: [],
  "last-pass": programFaults,
  activating: ["operator cancels"],
};

/** Holds the nodes in one phase, and makes their copies fail as the real programs do. */
class Copies {
  heldPhase: MovePhase | "standby" | null = null;
  hasArrived = false;
  /** The error with which passes end. */
  error: string | null = null;
  isLinkCut = false;

  readonly wrap: PartsWrapper = (parts, _machine, clock) => {
    const { executor } = parts;
    const host = present(parts.volumeHost, "a volume host");
    const isHeldIn = (phase: Copies["heldPhase"]) => {
      this.hasArrived ||= this.heldPhase === phase;
      return this.heldPhase === phase;
    };
    const pass = async (phase: Copies["heldPhase"], signal: AbortSignal) => {
      await holdWhile(clock, () => !signal.aborted && isHeldIn(phase));
      const silentAt = clock.now() + silentMsMax;
      await holdWhile(clock, () => !signal.aborted && this.isLinkCut && clock.now() < silentAt);
      signal.throwIfAborted();
      const error = this.isLinkCut ? describeSilence("the other node") : this.error;
      if (error !== null) throw failure("unavailable", error);
    };
    return {
      ...parts,
      executor: {
        ...executor,
        async shutdown(...args) {
          await holdWhile(clock, () => isHeldIn("stopping"));
          return await executor.shutdown(...args);
        },
      },
      volumeHost: {
        ...host,
        async receive(assignment, onProgress, signal) {
          await pass(assignment.isFinal ? "last-pass" : "copying", signal);
          await host.receive(assignment, onProgress, signal);
        },
        async updateStandby(assignment, onProgress, signal) {
          await pass("standby", signal);
          return await host.updateStandby(assignment, onProgress, signal);
        },
        async hold(assignment) {
          if (assignment.state !== "activating" || !isHeldIn("activating"))
            return await host.hold(assignment);
          throw failure("conflict", "container blocker uses a volume of that name");
        },
      },
    };
  };
}

/** Starts a service that stores rows on a manager that is not the leader, and a client for it. */
async function startWriter(swarm: ScriptedSwarm, label: string) {
  const { site, leader } = swarm;
  const mount = `source=data,target=/data,volume-label=shoal.volume=follow,volume-label=${label}`;
  const constraints = `--constraint node.role==manager --constraint node.hostname!=${leader}`;
  await swarm.shoal(
    `service create -d --no-resolve-image --name db -p ${port}:80 --mount ${mount} ${constraints} --stop-grace-period 60s --restart-delay 100ms ${images.server} database`,
  );
  const task = await swarm.until("the first task", () => swarm.running("db")[0]);
  const source = swarm.hostOf(task);
  const target = site.managers.find((name) => name !== leader && name !== source) ?? "";
  const acknowledged: string[] = [];
  const stop = swarm.repeat(writeIntervalMs, async (row) => {
    await site.request(site.workers[0] ?? "", port, `/add/${row}`);
    acknowledged.push(String(row));
  });
  /** Waits until the writer acknowledges a new row, and checks that the node has all of them. */
  const checkRows = async (holder: string) => {
    const countBefore = acknowledged.length;
    await swarm.until("new rows", () => acknowledged.length > countBefore);
    expect((await site.readVolume(holder, "data", "rows")).out.split("\n")).toEqual(acknowledged);
  };
  await checkRows(source);
  return { task, roles: { leader, source, target }, acknowledged, checkRows, stop };
}

type Roles = Awaited<ReturnType<typeof startWriter>>["roles"];

/** Causes a fault, and returns the function that repairs it. */
async function inject(fault: VolumeFault, swarm: ScriptedSwarm, roles: Roles, copies: Copies) {
  const { site, cluster } = swarm;
  const { source, target } = roles;
  const victim = roles[fault.split(" ")[0] as keyof Roles];
  if (fault === "link is cut") {
    cluster.network.cut(source, target);
    cluster.network.cut(target, source);
    copies.isLinkCut = true;
  } else if (fault.endsWith("dies")) {
    await site.inject(victim, "kill");
    await swarm.nodeIs(victim, "down");
  } else if (fault.endsWith("full")) {
    swarm.machine(victim).conditions.set("block");
    if (victim === target) copies.error = "no space left on device";
  } else if (fault === "operator cancels") {
    await swarm.until("the problem", () => findVolume(swarm.view, "data")?.problem);
    const advice = 'more than 15s, or with "shoal volume abort data"';
    expect(await swarm.shoal("service explain db")).toContain(advice);
    await swarm.shoal("volume cancel data");
  } else if (fault.endsWith("restarts")) {
    await site.restartDaemon(victim);
  } else {
    copies.error = victim === target ? "it was killed" : "the connection was closed";
  }
  return async () => {
    Object.assign(copies, { isLinkCut: false, error: null });
    cluster.network.heal();
    if (fault.endsWith("full")) swarm.machine(victim).conditions.set(null);
    if (fault.endsWith("dies")) await site.heal(victim, "kill");
  };
}

const readVolume = ({ site, manager }: ScriptedSwarm) =>
  site.get<ManagedVolumeJson>(manager, "/shoal/v1/volumes/data");

const moveCases = movePhases.flatMap((phase) =>
  [...nodeFaults, ...linkFaults, ...furtherFaults[phase]].map((fault) => ({ phase, fault })),
);

for (const [seed, { phase, fault }] of moveCases.entries()) {
  test(`${fault} in the phase ${phase}`, () => {
    const copies = new Copies();
    return runScript(seed, copies.wrap, async (swarm) => {
      const limit = downtimeSecondsMax(phase);
      const writer = await startWriter(swarm, `shoal.volume.max-downtime=${limit}s`);
      const { source, target } = writer.roles;
      if (fault === "leader dies") swarm.manager = source;
      copies.heldPhase = phase;
      await swarm.shoal(`volume move --detach data ${target}`);
      await swarm.until(`the phase ${phase}`, () => copies.hasArrived);
      expect((await readVolume(swarm)).State).toBe(phase);
      const repair = await inject(fault, swarm, writer.roles, copies);
      const reason = expectFailure(phase, fault);
      if (phase !== "activating" || reason === null) copies.heldPhase = null;

      await swarm.until("the end of the move", () => {
        const volume = findVolume(swarm.view, "data");
        return volume?.transfer === null && volume.state !== "activating";
      });
      const ended = await readVolume(swarm);
      if (!hasEitherOutcome(phase, fault))
        expect(ended.Node, ended.Notice).toBe(reason === null ? target : source);
      if (fault === "operator cancels")
        expect(ended.Failures.at(-1)?.Reason).toBe("it was canceled");
      else if (ended.Node === source)
        expect(await swarm.shoal("service explain db")).toMatch(reason ?? interruptionPattern);
      for (const { Seconds } of ended.Pauses ?? []) expect(Seconds).toBeLessThan(limit + 10);
      const needsRepair = fault === "source dies" ? ended.Node === source : fault.endsWith("full");
      if (needsRepair) await repair();
      await writer.checkRows(ended.Node);
      await swarm.until("the task", () => swarm.running("db").length > 0);
      expect(swarm.running("db").map((task) => swarm.hostOf(task))).toEqual([ended.Node]);
      if (!needsRepair) await repair();

      const other = ended.Node === source ? target : source;
      const deadline = swarm.site.now() + 30_000;
      while ((await swarm.site.listVolumes(other)).includes("data")) {
        expect(swarm.site.now(), "the other copy to be gone").toBeLessThan(deadline);
        await swarm.site.sleep(100);
      }
      await writer.checkRows(ended.Node);
      await writer.stop();
    });
  });
}

for (const [seed, fault] of [...linkFaults, ...programFaults].entries()) {
  test(`${fault} during a standby update`, () => {
    const copies = new Copies();
    return runScript(seed, copies.wrap, async (swarm) => {
      const writer = await startWriter(swarm, "shoal.volume.standby=5s");
      const { source, target } = writer.roles;
      copies.heldPhase = "standby";
      await swarm.until("a standby update", () => copies.hasArrived);
      const repair = await inject(fault, swarm, writer.roles, copies);
      copies.heldPhase = null;
      await writer.checkRows(source);
      const untilVolume = async (condition: (volume: ManagedVolumeJson) => boolean) => {
        const deadline = swarm.site.now() + 90_000;
        for (; ; await swarm.site.sleep(500)) {
          const volume = await readVolume(swarm);
          if (condition(volume)) return;
          expect(swarm.site.now(), JSON.stringify(volume)).toBeLessThan(deadline);
        }
      };
      if (!fault.endsWith("restarts")) {
        await untilVolume(({ Notice }) =>
          /was not updated: .*(connect|responded|killed)/.test(Notice),
        );
      }
      await repair();

      const acknowledged = [...writer.acknowledged];
      const repairedAt = swarm.site.now();
      await untilVolume(({ Standby }) => Date.parse(Standby?.TakenAt ?? "") > repairedAt);
      expect(swarm.running("db").map(({ id }) => id)).toEqual([writer.task.id]);
      await writer.stop();
      // A promotion shows what the standby copy has.
      await swarm.site.inject(source, "kill");
      await swarm.nodeIs(source, "down");
      await swarm.shoal("volume promote data");
      const { out } = await swarm.site.readVolume(target, "data", "rows");
      expect(out.split("\n")).toEqual(expect.arrayContaining(acknowledged));
    });
  });
}
