/**
 * Kills the source, the target or the leader, or fills a disk, in each phase of a move. Afterward,
 * exactly one copy is writable, and it has every acknowledged write. `script/test --long` runs all
 * combinations.
 */
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, must, run, until } from "./lib/command.ts";
import { ManagedVolumes, managedMount } from "./lib/managed-volumes.ts";
import { Services } from "./lib/services.ts";
import { Swarm } from "./lib/swarm.ts";

const phases = ["copying", "stopping", "last-pass", "activating"] as const;
const faults = ["source dies", "target dies", "leader dies", "target is full", "source is full"];
const shortForm = ["last-pass/target dies", "stopping/leader dies", "last-pass/target is full"];
type Phase = (typeof phases)[number];

const swarm = new Swarm("vflt", 3, 0);
const volumes = new ManagedVolumes(swarm);
const shared = join(swarm.storage, "shared");
/** Each pass sorts a listing on the target, so a wrapper of sort can hold a move in its phase. */
const gates = { pass: join(shared, "hold-pass"), stop: join(shared, "hold-stop") };
const passReached = join(shared, "pass-reached");
const originalPath = process.env["PATH"];
let caseCount = 0;

beforeAll(async () => {
  await mkdir(shared, { recursive: true });
  const sort = await must("sh", ["-c", "command -v sort"]);
  const wait = `while [ -e ${gates.pass} ]; do : > ${passReached}; sleep 0.05; done`;
  await writeFile(join(shared, "sort"), `#!/bin/sh\n${wait}\nexec ${sort} "$@"\n`, { mode: 0o755 });
  process.env["PATH"] = `${shared}:${originalPath}`;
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
  process.env["PATH"] = originalPath;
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

async function holdMoveIn(phase: Phase, name: string, target: string): Promise<void> {
  const reachPass = () => until("a pass to begin", async () => existsSync(passReached) || null);
  await rm(passReached, { force: true });
  await writeFile(phase === "copying" ? gates.pass : gates.stop, "");
  await volumes.shoal("volume", "move", "--detach", name, target);
  if (phase === "copying") return void (await reachPass());
  await volumes.until(name, ({ State }) => State === "stopping");
  if (phase === "stopping") return;
  await writeFile(gates.pass, "");
  await rm(gates.stop);
  await reachPass();
  if (phase === "last-pass") return;
  // The new copy cannot take the name of a volume that a container is using.
  const blocker = ["--name", `${name}-blocker`, "-v", `${name}:/data`, "busybox", "sleep", "1d"];
  await swarm.docker(target, "run", "-d", ...blocker);
  await rm(gates.pass);
  await volumes.until(name, ({ State }) => State === "activating");
}

async function readLines(path: string): Promise<readonly string[]> {
  return (await readFile(path, "utf8")).split("\n").slice(0, -1);
}

const cases = phases
  .flatMap((phase) => faults.map((fault) => ({ phase, fault })))
  .filter(({ phase, fault }) => isLong || shortForm.includes(`${phase}/${fault}`));

test.for(cases)("$fault in the phase $phase", { timeout: 180_000 }, async ({ phase, fault }) => {
  const name = `data${++caseCount}`;
  const roles = await findRoles();
  const { leader, source, target } = roles;
  const victim = roles[fault.split(" ")[0] as keyof typeof roles];
  volumes.manager = victim === leader ? source : leader;
  const services = new Services(swarm, volumes.manager);
  await swarm.docker(source, "volume", "create", "--label", "shoal.volume=follow", name);
  await volumes.until(name, ({ State }) => State === "ready");
  const flags = [
    ...["--mount", `type=bind,source=${shared},target=/shared`, ...managedMount(name)],
    ...["--stop-grace-period", "60s", "--restart-delay", "100ms"],
  ];
  await services.create(name, flags, "sh", "-c", writerScript(name));
  await services.placedOn(name, [source]);

  await holdMoveIn(phase, name, target);
  const filler = join(volumes.directory(victim), ".filler");
  if (fault.endsWith("dies")) await swarm.machine("kill", victim);
  else expect((await run("dd", ["if=/dev/zero", `of=${filler}`])).err).toContain("No space");
  if (fault.endsWith("dies")) await swarm.nodeIs(volumes.manager, victim, "down");
  await Promise.all(Object.values(gates).map((gate) => rm(gate, { force: true })));
  if (phase === "activating" && fault !== "target dies") {
    await swarm.docker(target, "rm", "-f", `${name}-blocker`);
  }
  const ended = await volumes.until(name, ({ Transfer }) => Transfer === null);
  // After the switch there is no way back. Before it, a move survives only these faults.
  const isHarmless = fault === "leader dies" || fault === "source is full";
  const holder = phase === "activating" || isHarmless ? target : source;
  expect(ended.Node, ended.Notice).toBe(holder);
  if (holder === source) {
    const reason = fault.endsWith("full") ? /no space left/i : /is down|connect/;
    expect(await volumes.shoal("service", "explain", name)).toMatch(reason);
  }
  if (fault.endsWith("dies")) await swarm.machine("start", victim);
  else await rm(filler);

  await services.placedOn(name, [holder], 60_000);
  const countBefore = (await readLines(join(shared, name))).length;
  const acknowledged = await until("new rows", async () => {
    const rows = await readLines(join(shared, name));
    return rows.length > countBefore ? rows : null;
  });
  const stored = await readLines(join(volumes.dataDirectory(holder, name), "rows"));
  // A task on an old copy would have acknowledged a row number twice.
  expect(new Set(acknowledged).size).toBe(acknowledged.length);
  expect(stored).toEqual(expect.arrayContaining([...acknowledged]));
  await until("the other copy to be gone", async () => {
    const other = holder === source ? target : source;
    return existsSync(volumes.dataDirectory(other, name)) ? null : true;
  });
  await services.remove(name);
});
