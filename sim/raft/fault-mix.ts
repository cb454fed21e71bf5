/**
 * The fault configuration of one seed. Each fault is enabled at random and gets a random intensity,
 * a technique known as swarm testing.
 */
import type { SimRandom } from "../random.ts";
import type { DiskTraits } from "./disk.ts";

/** The kinds of discrete faults. Their weights determine how often each occurs. */
export type FaultKind =
  | "kill"
  | "power-off"
  | "blackout"
  | "pause"
  | "partition"
  | "clog"
  | "close"
  | "conditions"
  | "sync-error"
  | "full-disk"
  | "slow-disk"
  | "rot"
  | "transfer"
  | "forget-leader"
  | "campaign"
  | "snapshot"
  | "rotate-key"
  | "membership";

export interface NetworkConditions {
  readonly lossPerMille: number;
  readonly duplicatePerMille: number;
  readonly delayMsMin: number;
  /** The mean of the exponentially distributed delay that is added to `delayMsMin`. */
  readonly delayMsMean: number;
}
/** One manager's configuration and version. */
export interface HostTraits {
  readonly disk: DiskTraits;
  /** The speed of the host's clock, where 1 is real time. */
  readonly clockRate: number;
  readonly segmentBytes: number;
  readonly snapshotInterval: number;
  readonly snapshotKeep: number;
  readonly appendBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly committedBytesPerReadyMax: number;
  /**
   * The number of new entries that may be sent to only a quorum at first. 0 sends to all peers
   * immediately.
   */
  readonly deferEntriesMax: number;
  /**
   * If true, simulates an earlier version, which runs one save at a time and omits the commit hint
   * from vote rejections.
   */
  readonly isOldVersion: boolean;
}
export interface FaultMix {
  readonly voters: number;
  readonly spareHosts: number;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** The duration of the fault phase, in ms. */
  readonly faultPhaseMs: number;
  /** The mean time between faults, in ms. */
  readonly faultMsMean: number;
  /** The mean duration of a fault, in ms. */
  readonly repairMsMean: number;
  readonly weights: ReadonlyMap<FaultKind, number>;
  readonly conditions: NetworkConditions;
  /** The maximum number of in-flight messages between two peers. */
  readonly pathCapacity: number;
  /** If true, each path delivers messages in order, like a TCP connection. */
  readonly ordered: boolean;
  /** If true, messages are serialized and parsed with the wire codec. */
  readonly codec: boolean;
  /** If true, messages are deeply frozen. */
  readonly freezesMessages: boolean;
  /** If true, leaders serve reads under a lease, and clock drift stays within the lease's limit. */
  readonly lease: boolean;
  /** If true, logs are encrypted. */
  readonly encrypted: boolean;
  /** If true, peers see the connections of a killed process close. */
  readonly reportsClosedConnections: boolean;
  /** If true, senders learn the outcome of a snapshot promptly instead of seconds later. */
  readonly snapshotsReported: boolean;
  readonly clients: number;
  /** The mean time between two operations of a client, in ms. */
  readonly thinkMsMean: number;
  /**
   * The probability of a background write per tick, in thousandths. The results of these writes are
   * ignored.
   */
  readonly backgroundWritePerMille: number;
  readonly paddingBytesMax: number;
  readonly hosts: readonly HostTraits[];
}

/** The length of a tick in ms, measured on the host's clock. */
export const TICK_MS = 10;

/** The maximum difference between two clock rates when leaders use leases. */
export const LEASE_DRIFT_MAX = 0.05;

const faultOdds: readonly (readonly [FaultKind, number, number])[] = [
  // Each row has the fault kind, how many of every 1,000 seeds enable it, and its maximum weight.
  ["kill", 800, 10],
  ["power-off", 600, 10],
  ["blackout", 300, 3],
  ["pause", 500, 6],
  ["partition", 800, 10],
  ["clog", 300, 4],
  ["close", 400, 5],
  ["conditions", 400, 5],
  ["sync-error", 300, 4],
  ["full-disk", 200, 3],
  ["slow-disk", 400, 4],
  ["rot", 300, 4],
  ["transfer", 500, 6],
  ["forget-leader", 300, 4],
  ["campaign", 300, 4],
  ["snapshot", 500, 6],
  ["rotate-key", 500, 5],
  ["membership", 600, 14],
];

export function generateFaultMix(random: SimRandom): FaultMix {
  const electionTicks = random.chance(700) ? random.between(10, 30) : random.between(10, 100);
  const heartbeatTicks = random.between(1, Math.min(10, Math.floor(electionTicks / 3)));
  const voters = random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]);
  const weights = new Map<FaultKind, number>();
  for (const [kind, perMille, weightMax] of faultOdds) {
    if (random.chance(perMille)) weights.set(kind, random.between(1, weightMax));
  }
  const spareHosts = weights.has("membership") ? random.between(1, 3) : random.below(2);
  const electionMs = electionTicks * TICK_MS;
  const hasGoodNetwork = random.chance(150);
  const hasMixedVersions = random.chance(300);
  const skewed = random.chance(500);
  const lease = random.chance(250);
  const drift = lease ? Math.floor((LEASE_DRIFT_MAX / 2) * 1_000) - 1 : 200;
  const hasSmallLimits = random.chance(400);
  const allHostsAreOld = random.chance(80);
  const snapshotInterval = random.pick([4, 10, 25, 60, 1_000]);
  const latencyMsMax = random.pick([0, 1, 2, 5, 5, 20]);
  const lostPagesLookClean = random.chance(500);
  const hosts = Array.from(
    { length: voters + spareHosts },
    (): Omit<HostTraits, "deferEntriesMax"> => {
      const isOldVersion = allHostsAreOld || (hasMixedVersions && random.chance(400));
      return {
        disk: { latencyMsMax, pageBytes: random.pick([512, 4096]), lostPagesLookClean },
        clockRate: skewed ? random.between(1000 - drift, 1000 + drift) / 1000 : 1,
        segmentBytes: random.pick([1024, 4096, 4096, 16384]),
        snapshotInterval,
        snapshotKeep: random.pick([0, 0, 3, 20]),
        appendBytesMax: hasSmallLimits ? random.pick([1, 100, 1000]) : 1024 * 1024,
        inflightMessagesMax: hasSmallLimits ? random.between(1, 4) : 256,
        committedBytesPerReadyMax: hasSmallLimits ? random.pick([1, 100, 1000]) : 4 * 1024 * 1024,
        isOldVersion,
      };
    },
  );
  return {
    voters,
    spareHosts,
    electionTicks,
    heartbeatTicks,
    faultPhaseMs: Math.round((random.between(8_000, 32_000) * 5) / (voters + spareHosts + 2)),
    faultMsMean: random.between(Math.floor(electionMs / 3), electionMs * 4),
    repairMsMean: random.between(Math.floor(electionMs / 4), electionMs * 4),
    weights,
    conditions: hasGoodNetwork ? goodConditions : generateConditions(random),
    pathCapacity: random.chance(200) ? random.between(2, 20) : 10_000,
    ordered: random.chance(300),
    codec: random.chance(120),
    freezesMessages: random.chance(80),
    lease,
    encrypted: random.chance(200),
    reportsClosedConnections: random.chance(700),
    snapshotsReported: random.chance(700),
    clients: random.between(2, 5),
    thinkMsMean: random.between(50, 800),
    backgroundWritePerMille: random.pick([0, 10, 40, 150]),
    paddingBytesMax: random.pick([0, 0, 100, 400]),
    hosts: generateDeferLimits(random, hosts),
  };
}

function generateDeferLimits(
  random: SimRandom,
  hosts: readonly Omit<HostTraits, "deferEntriesMax">[],
): readonly HostTraits[] {
  const defersEntries = random.chance(600);
  return hosts.map((host) => ({
    ...host,
    deferEntriesMax: defersEntries ? random.pick([0, 1, 4, 100]) : 0,
  }));
}

export const goodConditions: NetworkConditions = {
  lossPerMille: 0,
  duplicatePerMille: 0,
  delayMsMin: 0,
  delayMsMean: 1,
};

export function generateConditions(random: SimRandom): NetworkConditions {
  return {
    lossPerMille: random.chance(600) ? random.below(301) : 0,
    duplicatePerMille: random.chance(500) ? random.below(501) : 0,
    delayMsMin: random.chance(500) ? random.below(11) : 0,
    delayMsMean: random.pick([1, 3, 10, 30, 100]),
  };
}
