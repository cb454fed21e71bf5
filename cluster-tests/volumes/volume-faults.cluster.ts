/**
 * Breaks a node, a daemon, a copy program, a disk or the link in each phase of a move and of a
 * standby update. Afterward, the service runs again without an operator, exactly one copy is writable,
 * and it has every acknowledged write. `script/test --long` runs all combinations.
 */
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { must, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { selectCases } from "../lib/matrix.ts";
import { buildPassGate, PassGate } from "../lib/pass-gate.ts";
import { Services } from "../lib/services.ts";
import { Swarm } from "../lib/swarm.ts";

const programFaults = ["source program is killed", "target program is killed"];
const linkFaults = ["link is cut", "source daemon restarts", "target daemon restarts"];
const nodeFaults = [
  "source dies",
  "target dies",
  "leader dies",
  "target is full",
  "source is full",
];
const moveFaults = {
  copying: [...nodeFaults, ...linkFaults, ...programFaults],
  stopping: [...nodeFaults, ...linkFaults],
  "last-pass": [...nodeFaults, ...linkFaults, ...programFaults],
  activating: [...nodeFaults, ...linkFaults, "operator cancels"],
};
const standbyFaults = {
  live: [...linkFaults, ...programFaults],
  paused: [...linkFaults, ...programFaults],
};
const shortForm = [
  ...["last-pass/target dies", "stopping/leader dies", "last-pass/target is full"],
  ...["last-pass/link is cut", "activating/operator cancels", "paused/source program is killed"],
];
type Phase = keyof typeof moveFaults;
type Roles = Awaited<ReturnType<typeof findRoles>>;

/** The downtime limit, in seconds. A silent link is noticed before it, and a blocked activation is not. */
const limitOf = (phase: Phase) => (phase === "activating" ? 15 : 40);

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
async function startWriter(roles: Roles, fault: string, ...labels: readonly string[]) {
  const name = `data${++caseCount}`;
  volumes.manager = fault === "leader dies" ? roles.source : roles.leader;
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
  phase: Phase,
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
async function inject(fault: string, roles: Roles, name: string): Promise<() => Promise<unknown>> {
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

function listCases<P extends string>(faults: Record<P, readonly string[]>) {
  const cases = (Object.keys(faults) as P[])
    .flatMap((phase) => faults[phase].map((fault) => ({ phase, fault })))
    .map(({ phase, fault }) => ({
      phase,
      fault,
      isShort: shortForm.includes(`${phase}/${fault}`),
    }));
  return selectCases(cases, ({ phase, fault }) => [phase, fault]);
}

/** Returns the pattern of the reason for which the move fails, or null if it must succeed. */
function expectFailure(phase: Phase, fault: string): RegExp | null {
  if (fault === "leader dies" || fault === "source is full") return null;
  if (phase === "activating") {
    if (fault === "source dies" || fault === "target is full") return null;
    return /is down|is disconnected|was canceled|was not activated: container/;
  }
  if (fault === "target is full") return /no space left/i;
  // The live passes begin again after an interruption.
  if (phase === "copying" && /restarts|source program/.test(fault)) return null;
  return /is down|connect|has not responded for 20s|it was killed/;
}

for (const { phase, fault, isSelected } of listCases(moveFaults)) {
  test.runIf(isSelected)(`${fault} in the phase ${phase}`, { timeout: 180_000 }, async () => {
    const roles = await findRoles();
    const { source, target } = roles;
    const limit = `shoal.volume.max-downtime=${limitOf(phase)}s`;
    const { name, services, gate } = await startWriter(roles, fault, limit);
    await holdMoveIn(phase, name, target, gate);
    const repair = await inject(fault, roles, name);
    await Promise.all([gate.close(), rm(stopGate, { force: true })]);
    const reason = expectFailure(phase, fault);
    const unblock = () => swarm.docker(target, "rm", "-f", `${name}-blocker`);
    if (phase === "activating" && reason === null) await unblock();

    const ended = await volumes.until(
      name,
      ({ Transfer, State }) => Transfer === null && State !== "activating",
      120_000,
    );
    // A daemon may be back before the leader has missed it.
    const mayEitherHappen = fault.endsWith("restarts") && phase !== "activating";
    if (!mayEitherHappen) expect(ended.Node, ended.Notice).toBe(reason === null ? target : source);
    // A cancellation is recorded, but it is no failure that needs an explanation.
    if (fault === "operator cancels") expect(ended.Failures.at(-1)?.Reason).toBe("it was canceled");
    else if (ended.Node === source)
      expect(await volumes.shoal("service", "explain", name)).toMatch(reason ?? /connect/);
    for (const { Seconds } of ended.Pauses ?? []) expect(Seconds).toBeLessThan(limitOf(phase) + 10);
    const needsRepair = fault === "source dies" ? ended.Node === source : fault.endsWith("full");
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

for (const { phase, fault, isSelected } of listCases(standbyFaults)) {
  test.runIf(isSelected)(
    `${fault} while a standby update is ${phase}`,
    { timeout: 180_000 },
    async () => {
      const roles = await findRoles();
      const { source, target } = roles;
      const { name, services, gate } = await startWriter(roles, fault, "shoal.volume.standby=5s");
      const [task] = await services.settled(name, 1);
      const isPaused = async () =>
        (await services.containers(source)).some(({ State }) => State === "paused");
      await gate.holdWhen(async () => (await isPaused()) === (phase === "paused"));
      const repair = await inject(fault, roles, name);
      // A cut link must end the pause even if the pass hangs too.
      if (phase === "live") await gate.close();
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
    },
  );
}
