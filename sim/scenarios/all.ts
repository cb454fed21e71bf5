/** The whole-cluster scenarios. full-chaos uses the generated fault mix unchanged. */
import { noTaskChaos } from "../executor.ts";
import type { FaultMix } from "../fault-mix.ts";
import type { Scenario } from "./scenario.ts";

function scenario(name: string, about: string, mix: (base: FaultMix) => FaultMix): Scenario {
  return { name, about, mix };
}

export const fullChaos: Scenario = scenario("full-chaos", "a random mix of faults", (base) => base);

const basicScenarios: readonly Scenario[] = [
  fullChaos,
  scenario(
    "leader-crash",
    "three managers, two workers; the leader crashes repeatedly",
    (base) => ({
      ...base,
      managers: 3,
      workers: 2,
      faults: ["crash-leader"],
      faultIntervalMs: 5_000,
      faultMs: 40_000,
    }),
  ),
  scenario("task-exits", "clocks jump and leaders change while tasks fail or complete", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    faults: ["clock-jump", "clock-jump", "clock-jump", "crash-leader"],
    faultIntervalMs: 2_000,
    faultMs: 40_000,
    tasks: { ...noTaskChaos, exitPerMille: 900 },
  })),
  scenario("rolling-restart", "every daemon is restarted, one after the other", (base) => ({
    ...base,
    managers: 3,
    workers: 3,
    faults: ["roll"],
    faultIntervalMs: 12_000,
    faultMs: 40_000,
  })),
  scenario("partition-minority", "five managers with partitions and isolated leaders", (base) => ({
    ...base,
    managers: 5,
    faults: ["split", "isolate-leader"],
    faultIntervalMs: 4_000,
    faultMs: 40_000,
  })),
  scenario(
    "bridge",
    "two halves connected through one machine, and one-way partitions",
    (base) => ({
      ...base,
      managers: 5,
      workers: 0,
      faults: ["bridge", "one-way", "deaf-leader"],
      faultIntervalMs: 4_000,
      faultMs: 40_000,
    }),
  ),
  scenario("worker-power-off", "machines lose power while services run", (base) => ({
    ...base,
    managers: 3,
    workers: 4,
    faults: ["power-off"],
    faultIntervalMs: 4_000,
    faultMs: 40_000,
  })),
  scenario("moves", "tasks move while nodes are drained, fail and return", (base) => ({
    ...base,
    managers: 3,
    workers: 4,
    faults: ["power-off", "crash-leader"],
    faultIntervalMs: 8_000,
    faultMs: 60_000,
    thinkMs: 300,
  })),
  scenario("priorities", "services with different priorities overcommit the cluster", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    priorities: true,
    faults: ["power-off", "crash-leader"],
    faultIntervalMs: 8_000,
    faultMs: 60_000,
    thinkMs: 300,
  })),
  scenario("promote-demote", "users change roles while daemons crash", (base) => ({
    ...base,
    managers: 3,
    workers: 3,
    faults: ["promote-demote", "promote-demote", "crash", "power-off", "split"],
    faultIntervalMs: 4_000,
    faultMs: 40_000,
    thinkMs: 300,
  })),
  scenario("clock-jumps", "clocks jump and are corrected while leaders change", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    faults: ["clock-jump", "clock-jump", "crash-leader", "power-off"],
    faultIntervalMs: 3_000,
    faultMs: 40_000,
    thinkMs: 300,
  })),
  scenario("silence", "nodes with volumes pause, flap, are cut off and restart", (base) => ({
    ...base,
    managers: base.managers < 3 ? 1 : 3,
    workers: Math.max(2, base.workers),
    priorities: false,
    volumes: true,
    faults: [
      "long-pause",
      "flap",
      "cut-off",
      "cut-off",
      "one-way",
      "stop-daemon",
      "crash",
      "power-off",
      "clock-jump",
      "clock-jump",
    ],
    faultIntervalMs: base.faultIntervalMs < 3_000 ? 4_000 : 10_000,
    faultMs: 120_000,
    clients: 1,
    thinkMs: 1_500,
    lossPerMilleMax: Math.min(base.lossPerMilleMax, 10),
  })),
  scenario("exclusive", "exclusive services under long faults and unequal clock rates", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    exclusive: true,
    priorities: false,
    losesMinority: false,
    clients: 0,
    thinkMs: base.thinkMs * 8,
    faults: ["one-way", "deaf-leader", "transfer", "clock-jump", "stop-daemon", "power-off"],
    faultIntervalMs: 25_000,
    faultMs: 180_000,
    tasks: { ...base.tasks, unavailablePerMille: Math.min(base.tasks.unavailablePerMille, 20) },
    lossPerMilleMax: Math.min(base.lossPerMilleMax, 10),
  })),
  scenario("volumes", "managed volumes are moved and promoted under faults", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    managedVolumes: true,
    priorities: false,
    losesMinority: false,
    clients: 0,
    thinkMs: 1_500,
    faults: ["crash", "split", "one-way", "transfer", "pause", "stop-daemon", "power-off"],
    faultIntervalMs: 6_000,
    faultMs: 150_000,
    lossPerMilleMax: Math.min(base.lossPerMilleMax, 10),
  })),
  scenario(
    "images",
    "nodes collect garbage while images are deployed and roles change",
    (base) => ({
      ...base,
      managers: 3,
      workers: 2,
      images: true,
      priorities: false,
      losesMinority: false,
      clients: 0,
      thinkMs: 700,
      faults: ["split", "isolate-leader", "one-way", "crash-leader", "crash", "pause"],
      faultIntervalMs: 8_000,
      faultMs: 60_000,
      lossPerMilleMax: Math.min(base.lossPerMilleMax, 10),
    }),
  ),
  scenario("releases", "release steps run while leaders change and nodes fail", (base) => ({
    ...base,
    managers: 3,
    workers: 2,
    releaseSteps: true,
    faults: ["crash-leader", "power-off", "cut-off", "split", "clock-jump", "stop-daemon"],
    faultIntervalMs: 6_000,
    faultMs: 60_000,
    thinkMs: 1_000,
  })),
  scenario("managers", "only managers and few requests, to focus on consensus", (base) => ({
    ...base,
    workers: 0,
    clients: 1,
    thinkMs: 3_000,
    tasks: noTaskChaos,
    faultMs: 120_000,
    faultIntervalMs: Math.max(base.faultIntervalMs, 1_000),
  })),
];

/** Adds nodes with conditions to a scenario, as every other fault. */
function withSickNodes(name: string, original: Scenario): Scenario {
  return scenario(name, `${original.name}, and nodes that cannot start tasks`, (base) => {
    const mix = original.mix(base);
    return { ...mix, faults: mix.faults.flatMap((fault) => [fault, "node-condition" as const]) };
  });
}

export const scenarios: readonly Scenario[] = [
  ...basicScenarios,
  ...basicScenarios
    .filter(({ name }) => ["moves", "priorities", "silence", "exclusive", "volumes"].includes(name))
    .map((original) => withSickNodes(`sick-${original.name}`, original)),
];

/** Returns the scenario with this name, if any. */
export function findScenario(name: string): Scenario | undefined {
  return scenarios.find((candidate) => candidate.name === name);
}
