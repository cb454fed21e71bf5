/**
 * Performs one run: creates the swarm, starts its clients, injects faults, and checks the result.
 */
import { createRandom, type SimRandom } from "../../../sim/random.ts";
import { HttpEngineApi } from "../../../src/cli/machine-api.ts";
import { packageFile } from "../../../src/cli/machine-package.ts";
import { netnsPrograms } from "../../../src/cli/programs.ts";
import { parseFault } from "../../../src/tools/machine/faults/fault.ts";
import { NetnsDriver } from "../../../src/tools/machine/netns/driver.ts";
import { Machines } from "../../../src/tools/machine/provision.ts";
import { QemuDriver } from "../../../src/tools/machine/qemu/driver.ts";
import { MachineStore } from "../../../src/tools/machine/store.ts";
import { until } from "../../lib/command.ts";
import { Swarm, webCommand } from "../../lib/swarm.ts";
import { page, Visitors } from "../../lib/visitors.ts";
import { makeVirtualMembers } from "./virtual-members.ts";
import { Writers } from "./writers.ts";

/**
 * The arguments of `shoal machine fault` for faults of one machine. Link faults affect a pair of
 * machines.
 */
const ofMachines = [
  "partition",
  "one-way",
  "loss 30%",
  "delay 100ms 50ms",
  "bandwidth 1mbit",
  "freeze",
  "full-disk",
  "failing-sync",
] as const;
/** The faults that only virtual machines support, followed by the one that they do not support. */
const ofVirtualMachines = ["clock +10m", "clock -10m"] as const;
const notOfVirtualMachines = "failing-sync";
const ofLinks = ["partition", "one-way"] as const;
/** The duration of a fault, and of the healthy period before the next one, in milliseconds. */
const stayMs = { least: 2_000, most: 15_000 } as const;
const calmMs = { least: 500, most: 5_000 } as const;
/** The time limit for full recovery after the last fault. */
const wholeMsMax = 60_000;
/**
 * The time limit for the first tasks. On an emulated CPU, the first container blocks its daemon for
 * a long time.
 */
const firstStartMsMax = 600_000;
const port = 8080;
const replicas = 6;
const diskSize = "512m";

export interface MachineFaultsOptions {
  readonly seed: number;
  readonly seconds: number;
  readonly keep: boolean;
  /** If true, the first manager and the first worker are virtual machines. */
  readonly virtual: boolean;
  readonly say: (line: string) => void;
}

/** Runs the test and returns descriptions of the violations. */
export async function runMachineFaults(options: MachineFaultsOptions): Promise<readonly string[]> {
  const { keep, say, seed } = options;
  const swarm = new Swarm("mf", 3, 2);
  let violations: readonly string[] | null = null;
  const machines = machinesOf(swarm, say);
  const virtual = options.virtual ? [swarm.managers[0] ?? "", swarm.workers[0] ?? ""] : [];
  // Avoid the virtual managers, because a TLS handshake per write would saturate an emulated CPU.
  const asked = swarm.managers.filter((name) => !virtual.includes(name));
  try {
    if (options.virtual) await makeVirtualMembers(swarm, machines, virtual);
    await swarm.make("--disk", diskSize);
    await swarm.loadBusybox();
    const [first = ""] = asked;
    const service = ["service", "create", "-d", "--name", "web", "--no-resolve-image"];
    const size = ["--replicas", String(replicas), "-p", `${port}:80`];
    await swarm.docker(first, ...service, ...size, "busybox:latest", ...webCommand);
    await swarm.converged(first, "web", replicas, { timeoutMs: firstStartMsMax });
    const addresses = [...(await swarm.addresses()).values()];
    const visitors = new Visitors(addresses, port, 2, 50);
    const writers = new Writers(swarm, asked, createRandom(seed, "writers"));
    writers.start();
    await breakAndHeal(swarm, machines, virtual, createRandom(seed, "faults"), options);
    const healedAt = Date.now();
    violations = await notWhole(swarm, addresses);
    say(`whole ${((Date.now() - healedAt) / 1_000).toFixed(1)} s after the last fault`);
    await writers.stop();
    const { asked: requests, failed, slowestMs } = await visitors.leave();
    say(`requests: ${requests}, failed under faults: ${failed}, slowest: ${slowestMs} ms`);
    violations = [...violations, ...(await writers.check())];
    const { acknowledged, refused, unknown } = writers.counts();
    say(`writes: ${acknowledged} acknowledged, ${refused} refused, ${unknown} unknown`);
    return violations;
  } finally {
    if (keep && violations?.length !== 0) say(`kept in ${swarm.storage}`);
    else await swarm.destroy();
  }
}

function machinesOf(swarm: Swarm, say: (line: string) => void): Machines {
  const store = new MachineStore(swarm.storage);
  const parts = { say, packageFile: async () => packageFile(null, swarm.storage, say) };
  const drivers = [
    new NetnsDriver(store, netnsPrograms(process.env)),
    new QemuDriver(store, parts),
  ];
  return new Machines({ store, drivers, api: new HttpEngineApi(store.certificates) });
}

interface Kind {
  readonly words: string;
  readonly isLink: boolean;
  /** The machines that support this fault. */
  readonly among: readonly string[];
}

function kindsOf(all: readonly string[], virtual: readonly string[]): Kind[] {
  const others = all.filter((name) => !virtual.includes(name));
  return [
    ...virtual.flatMap((name) =>
      ofVirtualMachines.map((words) => ({ words, isLink: false, among: [name] })),
    ),
    ...ofMachines.map((words) => ({
      words,
      isLink: false,
      among: words === notOfVirtualMachines ? others : all,
    })),
    ...ofLinks.map((words) => ({ words, isLink: true, among: all })),
  ];
}

/** Injects every kind of fault once in random order, and repeats until the time is up. */
async function breakAndHeal(
  swarm: Swarm,
  { faults }: Machines,
  virtual: readonly string[],
  random: SimRandom,
  { seconds, say }: MachineFaultsOptions,
): Promise<void> {
  const startedAt = Date.now();
  const isOver = (): boolean => Date.now() - startedAt > seconds * 1_000;
  let count = 0;
  for (let round = 0; round === 0 || !isOver(); round += 1) {
    const kinds = kindsOf(swarm.machines, virtual);
    while (kinds.length > 0 && (round === 0 || !isOver())) {
      // The first manager is probably still the leader early in the run, so these clock jumps
      // affect a leader.
      const isEarly = virtual.length > 0 && count < ofVirtualMachines.length;
      const [{ words, isLink, among }] = kinds.splice(
        isEarly ? 0 : random.below(kinds.length),
        1,
      ) as [Kind];
      const machine = random.pick(among);
      const others = swarm.machines.filter((name) => name !== machine);
      const other = isLink ? random.pick(others) : null;
      const forMs = random.between(stayMs.least, stayMs.most);
      const where = other === null ? machine : `${machine} and ${other}`;
      say(
        `${((Date.now() - startedAt) / 1_000).toFixed(0)} s: ${words} on ${where} for ${forMs} ms`,
      );
      await faults.inject(parseFault({ machine, other }, words.split(" ")));
      await pause(forMs);
      await faults.heal(null);
      count += 1;
      await pause(random.between(calmMs.least, calmMs.most));
    }
  }
  say(`${count} faults in ${((Date.now() - startedAt) / 1_000).toFixed(0)} s`);
}

/**
 * Waits until every node is ready, every task is running and every machine responds. Returns the
 * conditions that timed out.
 */
async function notWhole(swarm: Swarm, addresses: readonly string[]): Promise<readonly string[]> {
  const deadline = Date.now() + wholeMsMax;
  const left = (): number => Math.max(1, deadline - Date.now());
  const waits = [
    ...swarm.managers.map(async (manager) => {
      await until(
        `${manager} to see all nodes ready and all managers reachable`,
        async () => {
          const nodes = await swarm.nodes(manager);
          const managing = nodes.filter(({ ManagerStatus }) => ManagerStatus !== undefined);
          const isWhole =
            nodes.every(({ Status }) => Status.State === "ready") &&
            managing.every(({ ManagerStatus }) => ManagerStatus?.Reachability === "reachable");
          return isWhole && managing.length === swarm.managers.length ? true : null;
        },
        left(),
      );
      await swarm.converged(manager, "web", replicas, { timeoutMs: left() });
    }),
    ...addresses.map(
      async (address) =>
        await until(`${address} to answer`, async () => await page(address, port), left()),
    ),
  ];
  const ended = await Promise.allSettled(waits);
  return ended.flatMap((one) => (one.status === "rejected" ? [String(one.reason)] : []));
}

async function pause(ms: number): Promise<void> {
  await new Promise((next) => setTimeout(next, ms));
}
