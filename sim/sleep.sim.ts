// Sends clients at random to services that sleep, in a simulated swarm whose daemons crash.
import { expect, test } from "vitest";
import { present } from "../src/lib/assert.ts";
import { createService } from "../src/manager/control/services.ts";
import { testServiceSpec } from "../src/manager/testing/rows.ts";
import { readSleep } from "../src/model/sleep.ts";
import type { NetworkAssignment } from "../src/overlay-net/node/networks.ts";
import { planHolds } from "../src/overlay-net/plan/holds.ts";
import type { HeldClient } from "../src/wire/sleep.ts";
import { Cluster } from "./cluster.ts";
import { generateMix } from "./fault-mix.ts";
import type { Machine } from "./machine.ts";
import { createRandom } from "./random.ts";

const seeds = Number(process.env["SLEEP_SEEDS"] ?? 1);
const client = "192.0.2.9";

/** The rules, the held packets and the connections of one node. They outlast its daemon. */
class Kernel {
  assignment: NetworkAssignment | null = null;
  readonly waiting: { readonly id: string; readonly connect: () => void }[] = [];
  readonly counts = new Map<string, { open: number; opened: number }>();
  onHeld: (held: HeldClient) => void = () => {};

  constructor(machine: Machine) {
    machine.adaptParts = (parts) => {
      const revisions = new Map<number, NetworkAssignment>();
      const { networks } = parts;
      networks.onApplied((revision) => this.#apply(revisions.get(revision) ?? null));
      const assign = (assignment: NetworkAssignment) => {
        revisions.set(assignment.revision, assignment);
        networks.assign(assignment);
      };
      return {
        ...parts,
        networks: { ...networks, assign },
        loadSources: { readCpuNs: async () => 0, readQueue: async () => 0 },
        sleepHost: {
          count: async () => this.#count(),
          listWaiting: async () => this.waiting.map(({ id }) => ({ id, client })),
          onHeld: (listener) => {
            const { process } = machine;
            this.onHeld = (held) => machine.process === process && listener(held);
            return () => {};
          },
          getHoldProblem: () => null,
          hasExec: () => false,
          keepVolumes: () => {},
        },
      };
    };
  }

  send(id: string, connect: () => void): void {
    const holds = this.assignment === null ? [] : planHolds(this.assignment, () => false);
    if (!holds.some((hold) => hold.id === id)) {
      connect();
      return;
    }
    this.waiting.push({ id, connect });
    this.onHeld({ id, client });
  }

  #apply(assignment: NetworkAssignment | null): void {
    this.assignment = assignment;
    const held = new Set(assignment && planHolds(assignment, () => false).map(({ id }) => id));
    for (const packet of this.waiting.splice(0)) {
      if (held.has(packet.id)) this.waiting.push(packet);
      else packet.connect();
    }
  }

  #count() {
    const active = [...this.counts].filter(([, { open, opened }]) => open + opened > 0);
    const counts = Object.fromEntries(active.map(([id, count]) => [id, { ...count }]));
    for (const [, count] of active) count.opened = 0;
    return counts;
  }
}

test.each(Array.from({ length: seeds }, (_, index) => index + 1))(
  "no client is refused or cut off, whenever it arrives (seed %i)",
  async (seed) => {
    const random = createRandom(seed);
    const mix = { ...generateMix(random), managers: 3, workers: 1, skewMsMax: 0 };
    const cluster = new Cluster(random, mix);
    const { machines, world } = cluster;
    const kernels = machines.map((machine) => new Kernel(machine));
    await cluster.setUp();
    const ids: string[] = [];
    for (const published of [8001, 8002, 8003, 8004]) {
      const leader = present(cluster.leader(), "a leader");
      const spec = testServiceSpec({
        name: `web${published}`,
        labels: { "shoal.scale": "0-1", "shoal.sleep.after": "10s" },
        ports: [{ name: "", protocol: "tcp", mode: "ingress", published, target: 80 }],
      });
      const { id, group } = createService(leader.store.view(), spec, random, world.now());
      await Promise.all([leader.manager.raft.propose([group]), cluster.advance(2_000)]);
      ids.push(id);
    }

    const problems: string[] = [];
    const totals = { sent: 0, served: 0, closing: 0, asleep: 0 };
    const isRunning = (taskId = "") => machines.some(({ executor }) => executor.isRunning(taskId));
    const visit = (id: string) => {
      const kernel = random.pick(kernels);
      const sentAt = world.now();
      totals.sent++;
      kernel.send(id, () => {
        const task = kernel.assignment?.peers.find((peer) => peer.serviceId === id && peer.named);
        const count = kernel.counts.get(id) ?? { open: 0, opened: 0 };
        kernel.counts.set(id, count);
        count.open++;
        count.opened++;
        if (world.now() - sentAt > 30_000) problems.push(`a client of ${id} waited too long`);
        world.schedule(world.after(random.pick([5, 2_000, 14_000])), "client", () => {
          count.open--;
          if (isRunning(task?.taskId)) totals.served++;
          else problems.push(`a client of ${id} that came at ${sentAt} was refused or cut off`);
        });
      });
    };
    const crash = () => {
      const leader = cluster.leader();
      if (leader === null || !machines.every(({ isUp }) => isUp)) return;
      const machine = random.pick([cluster.getMachine(leader), random.pick(machines)]);
      machine.crash();
      world.schedule(world.after(random.between(100, 900)), "restart", () => machine.start());
    };

    const phases = new Map<string, string | undefined>();
    for (let ms = 0; ms < 240_000; ms += 5) {
      await cluster.advance(5);
      const services = cluster.leader()?.store.view().table("services");
      for (const service of ids.flatMap((id) => services?.get(id) ?? [])) {
        const phase = readSleep(service)?.phase;
        if (phase === phases.get(service.id)) continue;
        phases.set(service.id, phase);
        if (random.below(12) === 0) crash();
        if (phase === undefined) continue;
        totals[phase]++;
        if (phase === "closing" && random.below(2) === 0) continue;
        const delayMs = random.between(0, phase === "closing" ? 80 : random.pick([80, 3_000]));
        world.schedule(world.after(delayMs), "client", () => visit(service.id));
      }
    }
    await cluster.advance(50_000);
    expect(problems).toEqual([]);
    expect(totals.served).toBe(totals.sent);
    expect(totals.asleep).toBeGreaterThan(10);
    expect(totals.closing).toBeGreaterThan(totals.asleep);
  },
  60_000,
);
