/**
 * Injects the faults of a seed's mix one after another, within the limits that a cluster must
 * survive.
 */
import { recover } from "../../src/io/raft-log/recovery.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import { silentLog } from "../../src/lib/log.ts";
import { LEAVE_JOINT } from "../../src/raft/membership.ts";
import type { MembershipChange, PeerId } from "../../src/raft/types.ts";
import type { SimRandom } from "../random.ts";
import type { CounterName, Counts } from "./counts.ts";
import type { EventQueue } from "./event-queue.ts";
import { type FaultKind, type FaultMix, generateConditions } from "./fault-mix.ts";
import type { Host } from "./host.ts";
import type { Network } from "./network.ts";
import type { SafetyChecker } from "./safety-checker.ts";

/** How long a fault waits for the disk to become busy, in ms. */
const BUSY_WAIT_MS = 400;

export interface NemesisOptions {
  readonly eventQueue: EventQueue;
  readonly random: SimRandom;
  readonly mix: FaultMix;
  readonly hosts: readonly Host[];
  readonly network: Network;
  readonly checker: SafetyChecker;
  readonly counts: Counts;
  readonly note: (text: string) => void;
}

export class Nemesis {
  readonly #context: NemesisOptions;
  readonly #kinds: FaultKind[] = [];
  #stopped = false;
  #partitionCount = 0;

  constructor(options: NemesisOptions) {
    this.#context = options;
    for (const [kind, weight] of options.mix.weights)
      for (let times = 0; times < weight; times += 1) this.#kinds.push(kind);
  }

  start(): void {
    this.#context.network.conditions = this.#context.mix.conditions;
    if (this.#kinds.length > 0) this.#scheduleNextFault();
    this.#watchHosts();
  }

  /**
   * Stops injecting faults. Pending repairs are dropped, because heal() repairs the cluster
   * afterward.
   */
  stop(): void {
    this.#stopped = true;
  }

  /** Returns an exponentially distributed duration, in ms. */
  #randomDuration(mean: number): number {
    const fraction = (this.#context.random.below(1_000_000) + 1) / 1_000_001;
    return Math.min(10 * mean, Math.ceil(-Math.log(fraction) * mean));
  }

  #scheduleNextFault(): void {
    this.#schedule(this.#randomDuration(this.#context.mix.faultMsMean), () => {
      this.#inject(this.#context.random.pick(this.#kinds));
      this.#scheduleNextFault();
    });
  }

  #schedule(delayMs: number, work: () => void): void {
    this.#context.eventQueue.after(delayMs, () => {
      if (!this.#stopped) work();
    });
  }

  /**
   * Periodically restarts hosts that are down, replaces removed managers, and checks free disk
   * space.
   */
  #watchHosts(): void {
    const { hosts, mix, random } = this.#context;
    this.#schedule(100, () => {
      for (const host of hosts) {
        if (host.process === null && !host.isPermanentlyDown) {
          if (!host.isCorrupted && random.chance(Math.min(1_000, 100_000 / (mix.repairMsMean + 1))))
            this.#restart(host);
        } else if (mix.weights.has("full-disk")) host.checkFreeSpace();
        if (this.#wasRemoved(host) && random.chance(50)) {
          host.replaceManager();
          host.start();
        }
      }
      this.#watchHosts();
    });
  }

  #restart(host: Host): void {
    // Clear any full-disk condition before restarting the manager.
    host.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    host.disk.failNext = null;
    host.start();
  }

  /** Returns true if the host was a member and has been removed. */
  #wasRemoved({ peer }: Host): boolean {
    const { checker } = this.#context;
    return checker.allTimeMembers.has(peer) && !isMember(checker, peer);
  }

  #inject(kind: FaultKind): void {
    const { random, hosts, network, note } = this.#context;
    const host = this.#pickHost();
    switch (kind) {
      case "kill":
        this.#whenBusy(host, () => this.#kill(host));
        return;
      case "power-off":
        this.#whenBusy(host, () => {
          this.#incrementCounter("power-offs");
          host.powerOff();
        });
        return;
      case "blackout":
        this.#whenBusy(host, () => {
          this.#incrementCounter("cluster-wide power failures");
          for (const each of hosts) each.powerOff();
        });
        return;
      case "pause":
        this.#pause(host);
        return;
      case "partition":
        this.#partition();
        return;
      case "clog":
        this.#incrementCounter("clogged paths");
        network.stall(host.number, random.below(hosts.length), this.#repairDelay());
        return;
      case "close":
        this.#incrementCounter("closed connections");
        network.close(host.number, random.below(hosts.length));
        return;
      case "conditions":
        this.#incrementCounter("changes of network conditions");
        network.conditions = generateConditions(random);
        return;
      case "sync-error":
        if (host.process === null) return;
        host.disk.failNext = random.pick([
          "sync",
          "sync",
          "sync",
          "write",
          "create",
          "rename",
          "directory",
        ]);
        this.#incrementCounter(
          host.disk.failNext === "sync" ? "failed syncs" : "other failed disk operations",
        );
        note(`${host.peer}: the next ${host.disk.failNext} fails`);
        // After a restart, the manager may read bytes from the page cache that are not on disk.
        if (random.chance(400))
          this.#schedule(random.between(50, 1_000), () => this.#restartThenPowerOff(host));
        return;
      case "full-disk":
        this.#incrementCounter("full disks");
        host.disk.fill(random.below(3) * host.traits.segmentBytes);
        // Trigger a snapshot on the full disk, then force a restart from the remaining data.
        if (random.chance(400)) {
          host.requestSnapshot();
          this.#schedule(random.between(5, 200), () => this.#kill(host));
        }
        this.#schedule(this.#repairDelay(), () => {
          host.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
        });
        return;
      case "slow-disk":
        this.#incrementCounter("slow disks");
        host.disk.slowMsMax = random.between(10, 1_000);
        this.#schedule(this.#repairDelay(), () => {
          host.disk.slowMsMax = 0;
        });
        return;
      case "rot":
        this.#corruptLog(host);
        return;
      case "snapshot":
        host.requestSnapshot();
        return;
      case "rotate-key":
        host.rotateKey();
        return;
      case "forget-leader":
        this.#incrementCounter("leaders forgotten");
        this.#callCore(host, (core) => core.forgetLeader());
        return;
      case "campaign": {
        this.#incrementCounter("elections forced");
        const leader = this.leader();
        if (leader !== null && leader !== host && random.chance(400))
          this.#cutOffLeader(leader, host);
        this.#callCore(host, (core) => core.campaign());
        return;
      }
      case "transfer": {
        const leader = this.leader();
        if (leader === null) return;
        const to = random.pick(hosts);
        this.#incrementCounter("leadership transfers requested");
        this.#callCore(leader, (core) => core.transferLeadership(to.peer));
        if (random.chance(400)) this.#cutOffLeader(leader, to);
        return;
      }
      case "membership":
        this.#changeMembership();
        return;
      default:
        kind satisfies never;
    }
  }

  /** Returns the host that considers itself the leader with the highest term. */
  leader(): Host | null {
    let best: Host | null = null;
    for (const host of this.#context.hosts) {
      const watch = host.running?.observer;
      if (watch?.role !== "leader" || host.process?.stopped === true) continue;
      if (best === null || watch.term > (best.running?.observer.term ?? 0)) best = host;
    }
    return best;
  }

  #callCore(host: Host, action: (core: NonNullable<Host["running"]>["core"]) => void): void {
    const { running, process } = host;
    if (running === null || process?.stopped === true) return;
    action(running.core);
    running.driver.wake();
  }

  #pickHost(): Host {
    const { random, hosts } = this.#context;
    return (random.chance(300) ? this.leader() : null) ?? random.pick(hosts);
  }

  #repairDelay(): number {
    return this.#randomDuration(this.#context.mix.repairMsMean);
  }

  #incrementCounter(name: CounterName): void {
    this.#context.counts[name] += 1;
  }

  #kill(host: Host): void {
    if (host.process === null) return;
    this.#incrementCounter("kills");
    if (this.#context.mix.reportsClosedConnections && host.running !== null)
      this.#context.network.closeAll(host.number);
    host.kill();
  }

  /**
   * Runs `work`, usually after waiting briefly for a disk operation to be in flight, so that there
   * is data to lose.
   */
  #whenBusy(host: Host, work: () => void): void {
    let tries = this.#context.random.chance(700) ? BUSY_WAIT_MS : 0;
    const poll = (): void => {
      tries -= 1;
      if (tries < 0 || host.disk.busy) work();
      else this.#schedule(1, poll);
    };
    poll();
  }

  #pause(host: Host): void {
    const { process } = host;
    if (process === null || process.stopped) return;
    this.#incrementCounter("pauses");
    this.#context.note(`${host.peer} is stopped`);
    process.stop();
    this.#context.eventQueue.after(this.#repairDelay(), () => {
      if (!process.alive) return;
      this.#context.note(`${host.peer} resumes`);
      process.resume();
    });
  }

  #partition(): void {
    const { random, hosts, note } = this.#context;
    const hostCount = hosts.length;
    if (hostCount < 2) return;
    const randomHost = random.below(hostCount);
    const leader = this.leader()?.number ?? randomHost;
    const side = hosts.map(() => random.chance(500));
    const kind = random.pick([
      "split",
      "isolate",
      "leader",
      "one-way",
      "partial",
      "bridge",
      "leader-bridge",
    ]);
    note(`partition: ${kind}`);
    switch (kind) {
      case "split":
        this.#incrementCounter("partitions, symmetric");
        this.#cut((from, to) => side[from] !== side[to]);
        break;
      case "isolate":
        this.#incrementCounter("partitions, one isolated");
        this.#cut((from, to) => from === randomHost || to === randomHost);
        break;
      case "leader":
        this.#incrementCounter("partitions, leader isolated");
        this.#cut((from, to) => from === leader || to === leader);
        break;
      case "one-way": {
        this.#incrementCounter("partitions, one-way");
        const target = random.chance(500) ? leader : randomHost;
        const dropsInbound = random.chance(500);
        this.#cut((from, to) => (dropsInbound ? to === target : from === target));
        break;
      }
      case "partial": {
        this.#incrementCounter("partitions, partial");
        const cuts = Array.from({ length: hostCount * hostCount }, () => random.chance(300));
        this.#cut((from, to) => cuts[from * hostCount + to] === true);
        break;
      }
      case "bridge":
        this.#incrementCounter("partitions, bridge");
        this.#cut(
          (from, to) => from !== randomHost && to !== randomHost && side[from] !== side[to],
        );
        break;
      default: {
        this.#incrementCounter("partitions, leader and bridge (openraft #2080)");
        const bridge = (leader + 1 + random.below(hostCount - 1)) % hostCount;
        this.#cut(
          (from, to) => (from === leader && to !== bridge) || (to === leader && from !== bridge),
        );
      }
    }
  }

  /** Temporarily replaces the current partition with this one. */
  #cut(cuts: (from: number, to: number) => boolean): void {
    const { network } = this.#context;
    this.#partitionCount += 1;
    const partitionId = this.#partitionCount;
    network.cut(cuts);
    this.#schedule(this.#repairDelay(), () => {
      if (partitionId === this.#partitionCount) network.cut(() => false);
    });
  }

  /**
   * Hides the next election from the leader, which must then detect on its own that it was deposed.
   */
  #cutOffLeader(leader: Host, next: Host): void {
    this.#incrementCounter("partitions, one-way");
    const { random, network, hosts } = this.#context;
    const from = leader.number;
    const to = next.number;
    const mode = random.pick(["all", "next", "late"]);
    if (mode === "all") this.#cut((_, other) => other === from);
    else if (mode === "next") this.#cut((source, other) => source === to && other === from);
    else {
      // Delay responses to the old leader until well after the next leader has taken over.
      for (const { number } of hosts) network.stall(number, from, random.between(50, 500));
      this.#cut((source, other) =>
        source === from ? other !== to : source === to && other === from,
      );
    }
  }

  /**
   * Restarts a manager that exited because of a disk error, and powers off its machine shortly
   * afterward.
   */
  #restartThenPowerOff(host: Host): void {
    if (host.process !== null || host.isPermanentlyDown || host.isCorrupted) return;
    this.#restart(host);
    this.#schedule(this.#context.random.between(20, 300), () => {
      this.#incrementCounter("power-offs");
      host.powerOff();
    });
  }

  /**
   * Powers off a host and flips a bit in its log, if the cluster can afford to lose it. The flip is
   * undone if it damages only the last record, because the log cannot distinguish that from a torn
   * write.
   */
  #corruptLog(host: Host): void {
    const { note, counts, checker } = this.#context;
    if (!host.isPermanentlyDown && !host.isCorrupted && !host.disk.isEmpty && this.#canLose(host)) {
      host.powerOff();
      host.isCorrupted = true;
      const recoverLog = async () => recover(host.disk.view(), silentLog, await host.cipher(null));
      const before = recoverLog();
      this.#context.eventQueue.requestMicrotaskFlush();
      before
        .then(async (clean) => {
          const flipped = clean === null ? null : host.disk.flipRandomBit();
          if (clean === null || flipped === null || host.process !== null) {
            flipped?.undo();
            host.isCorrupted = false;
            return;
          }
          let recoveryError: string | null = null;
          try {
            const after = await recoverLog();
            const isUnchanged = JSON.stringify(after?.state) === JSON.stringify(clean.state);
            const lostLastRecord = after?.nextRecord === clean.nextRecord - 1;
            if (!isUnchanged && !lostLastRecord)
              checker.reportViolation(
                `${host.peer}: a bit of ${flipped.name} at ${flipped.offset} was flipped, and the log loaded different data without an error`,
              );
            flipped.undo();
            host.isCorrupted = false;
          } catch (error) {
            recoveryError = errorMessage(error);
          }
          if (recoveryError === null) return;
          counts["flipped bits"] += 1;
          note(`${host.peer}: flipped a bit in ${flipped.name} at ${flipped.offset}`);
          this.#schedule(10, () => this.#restart(host));
        })
        .catch((error: unknown) =>
          checker.reportViolation(`failed to corrupt the log: ${errorMessage(error)}`),
        );
    }
  }

  /** Returns true if a majority of the voters would still have intact disks without `host`. */
  #canLose(host: Host): boolean {
    const { checker, hosts } = this.#context;
    const { voters, outgoing } = checker.latestMembership;
    const damagedPeers = new Set(
      hosts.filter((each) => each.isPermanentlyDown || each.isCorrupted).map(({ peer }) => peer),
    );
    if (damagedPeers.size > 0) return false;
    damagedPeers.add(host.peer);
    return [voters, outgoing].every(
      (voterSet) =>
        voterSet.length === 0 ||
        voterSet.filter((id) => damagedPeers.has(id)).length < voterSet.length / 2,
    );
  }

  #changeMembership(): void {
    const { hosts, note } = this.#context;
    const leader = this.leader();
    if (leader === null || leader.running === null) return;
    const membership = leader.running.core.status().membership;
    const change = this.#generateChange(membership);
    if (change === null) return;
    const after = votersAfter(membership.voters, change);
    const damagedPeers = hosts
      .filter((host) => host.isPermanentlyDown || host.isCorrupted)
      .map(({ peer }) => peer);
    const hasHealthyMajority = (voters: readonly PeerId[]): boolean =>
      voters.length > 0 &&
      voters.filter((id) => damagedPeers.includes(id)).length < voters.length / 2;
    if (!hasHealthyMajority(after)) return;
    this.#incrementCounter("membership changes requested");
    note(`proposed to ${leader.peer}: ${JSON.stringify(change)}`);
    const result = leader.running.core.proposeMembership(change);
    leader.running.driver.wake();
    if (!result.ok) note(`refused: ${result.reason}`);
    else for (const { id } of change.changes) hosts.find(({ peer }) => peer === id)?.start();
  }

  #generateChange(membership: {
    readonly voters: readonly PeerId[];
    readonly outgoing: readonly PeerId[];
    readonly learners: readonly PeerId[];
  }): MembershipChange | null {
    const { random, hosts, checker } = this.#context;
    if (membership.outgoing.length > 0 && random.chance(700)) return LEAVE_JOINT;
    const generateOne = (): MembershipChange["changes"][number] | null => {
      const lost = hosts.find((host) => host.isPermanentlyDown && isMember(checker, host.peer));
      if (lost !== undefined && random.chance(500)) return { kind: "remove", id: lost.peer };
      const unusedHosts = hosts.filter((host) => !checker.allTimeMembers.has(host.peer));
      const kind = random.pick(["add", "promote", "promote", "demote", "remove"]);
      if (kind === "add" && unusedHosts.length > 0) {
        const id = random.pick(unusedHosts).peer;
        return { kind: random.chance(800) ? "add-learner" : "add-voter", id };
      }
      if (kind === "promote" && membership.learners.length > 0)
        return { kind: "add-voter", id: random.pick(membership.learners) };
      if (kind === "demote" && membership.voters.length > 1)
        return { kind: "add-learner", id: random.pick(membership.voters) };
      if (kind === "remove" && membership.voters.length > 1)
        return { kind: "remove", id: random.pick([...membership.voters, ...membership.learners]) };
      return null;
    };
    const joint = random.chance(300);
    const changes = [];
    const seen = new Set<PeerId>();
    for (let times = joint ? random.between(1, 3) : 1; times > 0; times -= 1) {
      const change = generateOne();
      if (change === null || seen.has(change.id)) continue;
      seen.add(change.id);
      changes.push(change);
    }
    if (changes.length === 0) return null;
    if (!joint) return { changes, transition: "auto" };
    return { changes, transition: random.pick(["auto", "joint-implicit", "joint-explicit"]) };
  }
}

function isMember(checker: SafetyChecker, id: PeerId): boolean {
  const { voters, outgoing, learners, learnersNext } = checker.latestMembership;
  return [voters, outgoing, learners, learnersNext].some((list) => list.includes(id));
}

function votersAfter(voters: readonly PeerId[], { changes }: MembershipChange): PeerId[] {
  const after = new Set(voters);
  for (const { kind, id } of changes) {
    if (kind === "add-voter") after.add(id);
    else after.delete(id);
  }
  return [...after];
}
