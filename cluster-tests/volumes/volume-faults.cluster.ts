/**
 * Causes each kind of real fault once during a move or a standby update. Afterward, the service runs
 * again without an operator, exactly one copy is writable, and it has every acknowledged write.
 * sim/volumes/volume-faults.sim.ts has the combinations of faults and phases.
 */
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  downtimeSecondsMax,
  expectFailure,
  hasEitherOutcome,
  interruptionPattern,
  type MovePhase,
  type VolumeFault,
} from "../../sim/volumes/move-faults.ts";
import { isLong, must, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { buildPassGate, PassGate } from "../lib/pass-gate.ts";
import { Services } from "../lib/services.ts";
import { Swarm } from "../lib/swarm.ts";

/** `isSlow` marks the cases that need `script/test --long`. */
const moveCases: readonly { phase: MovePhase; fault: VolumeFault; isSlow?: true }[] = [
  { phase: "last-pass", fault: "target dies" },
  { phase: "last-pass", fault: "target is full" },
  { phase: "last-pass", fault: "link is cut" },
  { phase: "activating", fault: "operator cancels" },
  { phase: "copying", fault: "source program is killed", isSlow: true },
  { phase: "copying", fault: "source daemon restarts", isSlow: true },
  { phase: "last-pass", fault: "target program is killed", isSlow: true },
  // The source writes its seal in this phase, and the target renames its copy in the next one.
  { phase: "stopping", fault: "source is full", isSlow: true },
  { phase: "activating", fault: "target is full", isSlow: true },
  { phase: "activating", fault: "target daemon restarts", isSlow: true },
];
/** Only a real node pauses its containers, and each of these faults ends the pause in another way. */
const standbyCases: readonly { fault: VolumeFault; isSlow?: true }[] = [
  { fault: "source program is killed" },
  { fault: "link is cut", isSlow: true },
  { fault: "source daemon restarts", isSlow: true },
];
type Roles = Awaited<ReturnType<typeof findRoles>>;

const swarm = new Swarm("vflt", 3, 0);
const volumes = new ManagedVolumes(swarm);
const shared = join(swarm.storage, "shared");
const stopGate = join(shared, "hold-stop");
let caseCount = 0;

beforeAll(async () => {
  await mkdir(shared, { recursive: true });
  await buildPassGate(swarm.storage);
  await swarm.make();
  await swarm.loadBusybox();
  // A machine sees only the mounts that exist when it starts.
  await swarm.machine("kill", ...swarm.machines);
  for (const machine of swarm.machines) {
    await must("mount", ["-t", "tmpfs", "-o", "size=64m", "tmpfs", volumes.directory(machine)]);
  }
  await swarm.machine("start", ...swarm.machines);
}, 180_000);

afterAll(async () => {
  for (const machine of swarm.machines) await run("umount", ["--lazy", volumes.directory(machine)]);
  await swarm.destroy();
}, 180_000);

/** Appends numbered rows, and acknowledges each outside the volume once it is written. */
const writerScript = (name: string) => `
  trap 'head -c 200000 /dev/urandom > /data/last; while [ -e /shared/hold-stop ]; do sleep 0.05; done; exit' TERM
  row=$(cat /data/rows 2>/dev/null | wc -l)
  while :; do
    echo $((row + 1)) >> /data/rows && row=$((row + 1)) && echo $row >> /shared/${name}
    sleep 0.05
  done`;

async function findRoles() {
  const leader = await until("a leader and three ready nodes", async () => {
    const views = await Promise.all(swarm.managers.map((manager) => swarm.nodes(manager)));
    const isReady = views.flat().every(({ Status }) => Status.State === "ready");
    return isReady ? await swarm.leader(swarm.managers[0] ?? "") : null;
  });
  const [source = "", target = ""] = swarm.managers.filter((manager) => manager !== leader);
  return { leader, source, target };
}

/** Starts a writer on the source, and a gate in its volume. */
async function startWriter(roles: Roles, ...labels: readonly string[]) {
  const name = `data${++caseCount}`;
  volumes.manager = roles.leader;
  const services = new Services(swarm, volumes.manager);
  await swarm.docker(roles.source, "volume", "create", "--label", "shoal.volume=follow", name);
  await volumes.until(name, ({ State }) => State === "ready");
  const gate = await PassGate.open(swarm.storage, volumes.dataDirectory(roles.source, name));
  const flags = [
    ...["--mount", `type=bind,source=${shared},target=/shared`],
    ...managedMount(name, "shoal.volume=follow", ...labels),
    ...["--stop-grace-period", "60s", "--restart-delay", "100ms"],
    ...["--constraint", `node.hostname!=${roles.leader}`],
  ];
  await services.create(name, flags, "sh", "-c", writerScript(name));
  await services.placedOn(name, [roles.source]);
  return { name, services, gate };
}

async function holdMoveIn(
  phase: MovePhase,
  name: string,
  target: string,
  gate: PassGate,
): Promise<void> {
  const stateIs = (state: string) => async () => (await volumes.get(name)).State === state;
  if (phase === "stopping") await writeFile(stopGate, "");
  const isHeld = gate.holdWhen(stateIs(phase === "copying" ? phase : "last-pass"));
  await volumes.shoal("volume", "move", "--detach", name, target);
  if (phase === "stopping") return void (await volumes.until(name, ({ State }) => State === phase));
  await isHeld;
  if (phase !== "activating") return;
  // The new copy cannot take the name of a volume that a container is using.
  const blocker = ["--name", `${name}-blocker`, "-v", `${name}:/data`, "busybox", "sleep", "1d"];
  await swarm.docker(target, "run", "-d", ...blocker);
  await gate.close();
  await volumes.until(name, ({ State }) => State === "activating");
}

/** Causes a fault, and returns the function that repairs it. */
async function inject(
  fault: VolumeFault,
  roles: Roles,
  name: string,
): Promise<() => Promise<unknown>> {
  const victim = roles[fault.split(" ")[0] as keyof Roles];
  if (fault === "link is cut") {
    await swarm.machine("fault", "--between", `${roles.source},${roles.target}`, "partition");
    return () => swarm.machine("heal");
  }
  if (fault.endsWith("dies")) {
    await swarm.machine("kill", victim);
    await swarm.nodeIs(volumes.manager, victim, "down");
    return () => swarm.machine("start", victim);
  }
  if (fault.endsWith("full")) {
    const filler = join(volumes.directory(victim), ".filler");
    expect((await run("dd", ["if=/dev/zero", `of=${filler}`])).err).toContain("No space");
    return () => rm(filler);
  }
  if (fault === "operator cancels") {
    const advice = `more than 15s, or with "shoal volume abort ${name}"`;
    await until(
      "the advice",
      async () => (await volumes.shoal("service", "explain", name)).includes(advice) || null,
    );
    await volumes.shoal("volume", "cancel", name);
    return async () => {};
  }
  const pids = await pidsOf(swarm.storage, victim, fault.endsWith("restarts") ? "shoald" : "copy");
  expect(pids).toHaveLength(1);
  kill(pids);
  return () => swarm.answers(victim);
}

async function readLines(path: string): Promise<readonly string[]> {
  return (await readFile(path, "utf8")).split("\n").slice(0, -1);
}

/** Waits until the writer acknowledges a new row, and checks that the node has all of them. */
async function checkRows(name: string, holder: string): Promise<void> {
  const countBefore = (await readLines(join(shared, name))).length;
  const acknowledged = await until("new rows", async () => {
    const rows = await readLines(join(shared, name));
    return rows.length > countBefore ? rows : null;
  });
  const stored = await readLines(join(volumes.dataDirectory(holder, name), "rows"));
  // A task on an old copy would have acknowledged a row number twice.
  expect(new Set(acknowledged).size).toBe(acknowledged.length);
  expect(stored).toEqual(expect.arrayContaining([...acknowledged]));
}

for (const { phase, fault, isSlow } of moveCases) {
  test.runIf(isLong || !isSlow)(`${fault} in the phase ${phase}`, async () => {
    const roles = await findRoles();
    const { source, target } = roles;
    const limit = `shoal.volume.max-downtime=${downtimeSecondsMax(phase)}s`;
    const { name, services, gate } = await startWriter(roles, limit);
    await holdMoveIn(phase, name, target, gate);
    const repair = await inject(fault, roles, name);
    await Promise.all([gate.close(), rm(stopGate, { force: true })]);
    const reason = expectFailure(phase, fault);
    const unblock = () => swarm.docker(target, "rm", "-f", `${name}-blocker`);
    if (phase === "activating" && reason === null) await unblock();

    // If the target goes down, the volume is unreachable until the leader has taken it back.
    const ended = await volumes.until(name, ({ State }) => State === "ready", 120_000);
    if (!hasEitherOutcome(phase, fault))
      expect(ended.Node, ended.Notice).toBe(reason === null ? target : source);
    // A cancellation is recorded, but it is no failure that needs an explanation.
    if (fault === "operator cancels") expect(ended.Failures.at(-1)?.Reason).toBe("it was canceled");
    else if (ended.Node === source)
      expect(await volumes.shoal("service", "explain", name)).toMatch(
        reason ?? interruptionPattern,
      );
    for (const { Seconds } of ended.Pauses ?? [])
      expect(Seconds).toBeLessThan(downtimeSecondsMax(phase) + 10);
    const needsRepair = fault.endsWith("full");
    if (needsRepair) await repair();
    await services.placedOn(name, [ended.Node], 60_000);
    await checkRows(name, ended.Node);
    if (!needsRepair) await repair();

    if (phase === "activating" && reason !== null) {
      await unblock();
      await swarm.docker(target, "volume", "rm", name);
    }
    const other = ended.Node === source ? target : source;
    await until(
      "the other copy to be gone",
      async () => !existsSync(volumes.dataDirectory(other, name)) || null,
    );
    await services.remove(name);
  });
}

for (const { fault, isSlow } of standbyCases) {
  test.runIf(isLong || !isSlow)(`${fault} while a standby update is paused`, async () => {
    const roles = await findRoles();
    const { source, target } = roles;
    const { name, services, gate } = await startWriter(roles, "shoal.volume.standby=5s");
    const [task] = await services.settled(name, 1);
    const isPaused = async () =>
      (await services.containers(source)).some(({ State }) => State === "paused");
    await gate.holdWhen(isPaused);
    const repair = await inject(fault, roles, name);
    // A cut link must end the pause even if the pass hangs too.
    await until("the task to be resumed", async () => !(await isPaused()) || null, 35_000);
    await gate.close();
    await checkRows(name, source);
    if (!fault.endsWith("restarts")) {
      await volumes.until(name, ({ Notice }) =>
        /was not updated: .*(connect|responded|killed)/.test(Notice),
      );
    }
    await repair();

    const acknowledged = await readLines(join(shared, name));
    const repairedAt = Date.now();
    const updated = await volumes.until(
      name,
      ({ Standby }) => Date.parse(Standby?.TakenAt ?? "") > repairedAt,
      90_000,
    );
    expect(updated.Pauses?.at(-1)?.Cause).toBe("standby");
    // Earlier cases have left copies too, so the directories are selected by their records.
    const records = `grep -lw ${name} ${volumes.directory(target)}/.copies/*/volume.json`;
    const copies = `for record in $(${records}); do cat $(dirname $record)/_data/rows; done`;
    expect((await must("sh", ["-c", copies])).split("\n")).toEqual(
      expect.arrayContaining([...acknowledged]),
    );
    expect((await services.settled(name, 1))[0]?.ID).toBe(task?.ID);
    await services.remove(name);
    await volumes.shoal("volume", "forget", name);
  });
}
