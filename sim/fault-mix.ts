/**
 * The fault configuration of a run. Each seed generates its own mix, so a run may inject one fault
 * often and another never.
 */
import type { TaskChaos } from "./executor.ts";
import type { SimRandom } from "./random.ts";

export type Fault =
  | "crash"
  | "power-off"
  | "pause"
  | "clock-jump"
  | "sync-error"
  | "slow-disk"
  | "split"
  | "one-way"
  | "bridge"
  | "isolate-leader"
  | "deaf-leader"
  | "crash-leader"
  | "clog"
  | "conditions"
  | "transfer"
  | "roll"
  | "stop-daemon"
  | "long-pause"
  | "cut-off"
  | "flap"
  | "node-condition"
  | "promote-demote";

export interface FaultMix {
  readonly managers: number;
  readonly workers: number;
  /** The duration of the fault phase, in ms. */
  readonly faultMs: number;
  /** The mean time between faults, in ms. 0 disables faults. */
  readonly faultIntervalMs: number;
  readonly faults: readonly Fault[];
  readonly lossPerMilleMax: number;
  readonly duplicatePerMilleMax: number;
  readonly delayMsMax: number;
  readonly encoded: boolean;
  readonly diskMsMax: number;
  readonly skewMsMax: number;
  readonly snapshots: { readonly interval: number; readonly keep: number };
  readonly tasks: TaskChaos;
  readonly clients: number;
  /** The mean delay between two requests of a client, in ms. */
  readonly thinkMs: number;
  /**
   * If true, permanently powers off a minority of the managers after the fault phase and checks
   * that the cluster converges again.
   */
  readonly losesMinority: boolean;
  /** If true, services have priorities and reserve more CPUs than the cluster has. */
  readonly priorities: boolean;
  /**
   * If true, services have volumes and short waits for silent nodes. Cannot be combined with
   * `priorities`.
   */
  readonly volumes?: boolean;
  /** If true, exclusive services run under additional faults that outlast their leases. */
  readonly exclusive?: boolean;
  /** If true, managed volumes are moved and promoted. */
  readonly managedVolumes?: boolean;
  /** If true, new images are deployed while all nodes collect garbage. */
  readonly images?: boolean;
  /** If true, most services have release steps. */
  readonly releaseSteps?: boolean;
}

const defaultFaults: readonly Fault[] = [
  "crash",
  "power-off",
  "pause",
  "clock-jump",
  "sync-error",
  "slow-disk",
  "split",
  "one-way",
  "bridge",
  "isolate-leader",
  "deaf-leader",
  "crash-leader",
  "clog",
  "conditions",
  "transfer",
  "promote-demote",
];

/** Generates a random fault mix. */
export function generateMix(random: SimRandom): FaultMix {
  const selectedFaults = defaultFaults.filter(() => random.chance(450));
  const hasReliableNetwork = random.chance(250);
  const hasReliableTasks = random.chance(400);
  return {
    managers: random.pick([1, 2, 3, 3, 3, 4, 5, 5]),
    workers: random.between(0, 5),
    faultMs: random.between(10_000, 60_000),
    faultIntervalMs: random.pick([300, 1_000, 1_000, 3_000, 8_000]),
    faults: selectedFaults.length > 0 ? selectedFaults : [random.pick(defaultFaults)],
    lossPerMilleMax: hasReliableNetwork ? 0 : random.pick([0, 10, 100, 300]),
    duplicatePerMilleMax: hasReliableNetwork ? 0 : random.pick([0, 50, 500]),
    delayMsMax: hasReliableNetwork ? 2 : random.pick([1, 5, 20, 100]),
    encoded: random.chance(150),
    diskMsMax: random.pick([0, 1, 3, 20, 100]),
    skewMsMax: random.pick([0, 0, 100, 1_500]),
    snapshots: {
      interval: random.pick([5, 20, 100, 1_000]),
      keep: random.pick([0, 3, 10, 100]),
    },
    tasks: {
      missingPerMille: hasReliableTasks ? 0 : random.pick([0, 20, 200]),
      failPerMille: hasReliableTasks ? 0 : random.pick([0, 20, 200]),
      exitPerMille: hasReliableTasks ? 0 : random.pick([0, 100, 500]),
      unavailablePerMille: hasReliableTasks ? 0 : random.pick([0, 50, 300]),
    },
    clients: random.between(1, 3),
    thinkMs: random.pick([150, 500, 1_000, 1_000]),
    losesMinority: random.chance(350),
    priorities: random.chance(300),
  };
}
