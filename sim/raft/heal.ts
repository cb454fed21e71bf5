/**
 * The final phase of a run. It repairs a random set of hosts that forms a quorum, and checks that
 * they make progress within a time limit.
 */
import { changeMembership, decodeMembershipChange } from "../../src/raft/membership.ts";
import type { Membership, PeerId } from "../../src/raft/types.ts";
import type { SimRandom } from "../random.ts";
import type { Clients } from "./clients.ts";
import type { Counts } from "./counts.ts";
import type { EventQueue } from "./event-queue.ts";
import { type FaultMix, goodConditions, TICK_MS } from "./fault-mix.ts";
import type { Host } from "./host.ts";
import type { Network } from "./network.ts";
import type { SafetyChecker } from "./safety-checker.ts";

export interface HealOptions {
  readonly eventQueue: EventQueue;
  readonly random: SimRandom;
  readonly mix: FaultMix;
  readonly hosts: readonly Host[];
  readonly network: Network;
  readonly clients: Clients;
  readonly checker: SafetyChecker;
  readonly counts: Counts;
  readonly note: (text: string) => void;
}

/**
 * Returns the number of ticks in which the healed quorum must make progress. It allows for
 * elections, catching up, and the late report of a lost snapshot.
 */
function healTicksMax(mix: FaultMix): number {
  return 40 * mix.electionTicks + 1_000;
}

/** Heals the cluster and reports any violation to the checker. Returns the recovery time, in ms. */
export async function heal(options: HealOptions): Promise<number> {
  const { eventQueue, hosts, network, checker, counts, clients, mix, note } = options;
  const hasViolation = (): boolean => checker.violation !== null;
  clients.stopped = true;
  network.conditions = goodConditions;
  network.isHealed = true;
  network.cut(() => true);
  for (const host of hosts) {
    host.disk.failNext = null;
    host.disk.slowMsMax = 0;
    host.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    if (host.process?.stopped === true) host.process.resume();
    host.start();
  }
  await eventQueue.run(eventQueue.now + 1_500, hasViolation);
  // Restart hosts whose disk has failed again in the meantime.
  for (const host of hosts) host.start();
  await eventQueue.run(eventQueue.now + 1_000, hasViolation);
  if (hasViolation()) return 0;
  const quorum = pickQuorum(options);
  if (quorum === null) {
    counts["unrecoverable clusters"] += 1;
    return 0;
  }
  note(`healed: ${quorum.map(({ peer }) => peer).join(" ")}`);
  isolate(options, quorum);
  const startedAt = eventQueue.now;
  const until = startedAt + (healTicksMax(mix) * TICK_MS) / slowestClockRate(mix);
  const done = await waitForProgress(options, quorum, until);
  if (hasViolation()) return 0;
  if (!done) {
    checker.reportViolation(
      `no progress in ${healTicksMax(mix)} ticks after healing ${quorum.map(describeHost).join("; ")}`,
    );
    return 0;
  }
  counts["clusters healed"] += 1;
  return eventQueue.now - startedAt;
}

function slowestClockRate({ hosts }: FaultMix): number {
  return Math.min(...hosts.map(({ clockRate }) => clockRate));
}

/**
 * Waits until every member of the quorum has completed a write and a read of all registers. Returns
 * false on timeout.
 */
async function waitForProgress(
  options: HealOptions,
  quorum: readonly Host[],
  until: number,
): Promise<boolean> {
  const { eventQueue, clients, checker } = options;
  const peersWithWrite = new Set<PeerId>();
  const peersWithRead = new Set<PeerId>();
  const hasViolation = (): boolean => checker.violation !== null;
  let round = 0;
  // A leader must abort a leadership transfer to an unreachable peer on its own.
  let shouldTransfer = options.random.chance(300);
  while (eventQueue.now < until && !hasViolation()) {
    round += 1;
    if (shouldTransfer && transferToUnreachablePeer(options, quorum)) shouldTransfer = false;
    const { voters, outgoing, learners } = checker.latestMembership;
    const members = [...voters, ...outgoing, ...learners];
    const waiting = quorum.filter(({ peer }) => members.includes(peer) && !peersWithRead.has(peer));
    if (waiting.length === 0 && quorum.some(({ peer }) => peersWithRead.has(peer))) return true;
    for (const host of waiting) {
      host.checkFreeSpace();
      const command = {
        client: 2_000 + host.number,
        sequence: round,
        verb: "write" as const,
        register: 254,
        value: round,
        from: 0,
      };
      if (peersWithWrite.has(host.peer))
        clients.finalReads(host, () => peersWithRead.add(host.peer));
      else host.submit(command, 0, () => peersWithWrite.add(host.peer));
    }
    await eventQueue.run(Math.min(until, eventQueue.now + 300), hasViolation);
  }
  return false;
}

/**
 * Makes the quorum's leader start a leadership transfer to a voter outside the quorum. Returns
 * false if there is no such leader or voter.
 */
function transferToUnreachablePeer(
  { hosts, counts, note }: HealOptions,
  quorum: readonly Host[],
): boolean {
  const running = quorum
    .map((host) => host.running)
    .find((each) => each?.observer.role === "leader");
  if (running === undefined || running === null) return false;
  const { voters } = running.core.status().membership;
  const target = hosts.find((host) => !quorum.includes(host) && voters.includes(host.peer));
  if (target === undefined) return false;
  counts["leadership transfers requested"] += 1;
  note(`${running.observer.peer} transfers leadership to unreachable ${target.peer}`);
  running.core.transferLeadership(target.peer);
  running.driver.wake();
  return true;
}

/**
 * Picks a random set of hosts that has a majority in every membership that any of them may use.
 * Returns null if there is none.
 */
function pickQuorum(options: HealOptions): Host[] | null {
  const { hosts, random, checker } = options;
  const memberships = listAllMemberships(hosts, checker);
  const memberIds = new Set(memberships.flatMap((each) => [...each.voters, ...each.learners]));
  let quorum = hosts.filter((host) => host.running !== null && memberIds.has(host.peer));
  if (!isQuorum(quorum, memberships)) return null;
  if (random.chance(400)) return quorum;
  for (const host of [...quorum].sort(() => (random.chance(500) ? 1 : -1))) {
    const smaller = quorum.filter((each) => each !== host);
    if (isQuorum(smaller, memberships)) quorum = smaller;
  }
  return quorum;
}

function isQuorum(quorum: readonly Host[], memberships: readonly Membership[]): boolean {
  const peerIds = new Set(quorum.map(({ peer }) => peer));
  return memberships.every(({ voters, outgoing }) =>
    [voters, outgoing].every(
      (voterSet) =>
        voterSet.length === 0 ||
        voterSet.filter((id) => peerIds.has(id)).length > voterSet.length / 2,
    ),
  );
}

/** Returns true if these hosts are not a quorum in any of the memberships. */
function isMinority(hosts: readonly Host[], memberships: readonly Membership[]): boolean {
  const peerIds = new Set(hosts.map(({ peer }) => peer));
  return memberships.every(({ voters, outgoing }) =>
    [voters, outgoing].some(
      (voterSet) =>
        voterSet.length > 0 &&
        voterSet.filter((id) => peerIds.has(id)).length <= voterSet.length / 2,
    ),
  );
}

function listAllMemberships(hosts: readonly Host[], checker: SafetyChecker): Membership[] {
  return [checker.latestMembership, ...hosts.flatMap(listMemberships)];
}

/**
 * Returns the host's current membership, and those that it would reach by applying the rest of its
 * log.
 */
function listMemberships({ running }: Host): Membership[] {
  if (running === null) return [];
  const { membership, applied } = running.core.status();
  const list = membership.voters.length === 0 ? [] : [membership];
  let last = membership;
  for (const entry of running.observer.entries) {
    if (entry.kind !== "membership" || entry.index <= applied) continue;
    const change = decodeMembershipChange(entry.data);
    if (change === null) continue;
    const next = changeMembership(last, change);
    if (!next.ok) continue;
    last = next.membership;
    list.push(last);
  }
  return list;
}

/**
 * Isolates each host outside the quorum. The host is killed, fully partitioned, able only to
 * receive, or connected to just one host of the quorum.
 */
function isolate({ hosts, network, random, checker }: HealOptions, quorum: readonly Host[]): void {
  const quorumNumbers = new Set(quorum.map(({ number }) => number));
  const isolationModes = new Map<number, string>();
  const bridgeHost = random.pick(quorum);
  const memberships = listAllMemberships(hosts, checker);
  for (const host of hosts) {
    if (quorumNumbers.has(host.number)) continue;
    const mode = random.pick(["dead", "cut off", "dumb", "bridged", "bridged"]);
    // An outside leader that reaches a majority is legitimate and need not serve the hosts that it
    // cannot reach, so prevent that case.
    const bridged = hosts.filter(({ number }) => isolationModes.get(number) === "bridged");
    const staysMinority = isMinority([...bridged, host, bridgeHost], memberships);
    isolationModes.set(host.number, mode === "bridged" && !staysMinority ? "cut off" : mode);
    if (mode === "dead") host.kill();
  }
  network.makeReliable(quorumNumbers);
  network.cut((from, to) => {
    if (quorumNumbers.has(from) && quorumNumbers.has(to)) return false;
    if (!quorumNumbers.has(from) && !quorumNumbers.has(to)) return true;
    const [outer, inner] = quorumNumbers.has(from) ? [to, from] : [from, to];
    const mode = isolationModes.get(outer);
    if (mode === "bridged") return inner !== bridgeHost.number;
    if (mode === "dumb") return from === outer;
    return true;
  });
}

function describeHost({ peer, running }: Host): string {
  if (running === null) return `${peer} (down)`;
  const { role, term, leader, commit, applied, lastIndex, membership } = running.core.status();
  return `${peer} (${role} of term ${term}, leader ${leader}, ${commit}/${applied}/${lastIndex}, voters ${membership.voters.join(" ")}|${membership.outgoing.join(" ")})`;
}
