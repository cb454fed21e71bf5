/**
 * The final phase of a run. It repairs a random set of hosts that forms a quorum, called the core,
 * and checks that they make progress within a time limit.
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
 * Returns the number of ticks in which the core must make progress. It allows for elections,
 * catching up, and a lost snapshot, which is detected only after ten election timeouts.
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
  const core = pickCore(options);
  if (core === null) {
    counts["clusters beyond healing"] += 1;
    return 0;
  }
  note(`healed: ${core.map(({ peer }) => peer).join(" ")}`);
  isolate(options, core);
  const begin = eventQueue.now;
  const until = begin + (healTicksMax(mix) * TICK_MS) / slowestClockRate(mix);
  const done = await waitForProgress(options, core, until);
  if (hasViolation()) return 0;
  if (!done) {
    checker.violate(
      `no progress in ${healTicksMax(mix)} ticks after healing ${core.map(describeHost).join("; ")}`,
    );
    return 0;
  }
  counts["clusters healed"] += 1;
  return eventQueue.now - begin;
}

function slowestClockRate({ hosts }: FaultMix): number {
  return Math.min(...hosts.map(({ clockRate }) => clockRate));
}

/**
 * Waits until every member of the core has completed a write and a read of all registers. Returns
 * false on timeout.
 */
async function waitForProgress(
  options: HealOptions,
  core: readonly Host[],
  until: number,
): Promise<boolean> {
  const { eventQueue, clients, checker } = options;
  const wrote = new Set<PeerId>();
  const read = new Set<PeerId>();
  const hasViolation = (): boolean => checker.violation !== null;
  let round = 0;
  // A leader must abort a leadership transfer to an unreachable peer on its own.
  let shouldTransfer = options.random.chance(300);
  while (eventQueue.now < until && !hasViolation()) {
    round += 1;
    if (shouldTransfer && transferToUnreachablePeer(options, core)) shouldTransfer = false;
    const { voters, outgoing, learners } = checker.latestMembership;
    const members = [...voters, ...outgoing, ...learners];
    const waiting = core.filter(({ peer }) => members.includes(peer) && !read.has(peer));
    if (waiting.length === 0 && core.some(({ peer }) => read.has(peer))) return true;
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
      if (wrote.has(host.peer)) clients.finalReads(host, () => read.add(host.peer));
      else host.submit(command, 0, () => wrote.add(host.peer));
    }
    await eventQueue.run(Math.min(until, eventQueue.now + 300), hasViolation);
  }
  return false;
}

/**
 * Makes the core's leader start a leadership transfer to a voter outside the core. Returns false if
 * there is no such leader or voter.
 */
function transferToUnreachablePeer(
  { hosts, counts, note }: HealOptions,
  core: readonly Host[],
): boolean {
  const running = core.map((host) => host.running).find((each) => each?.watch.role === "leader");
  if (running === undefined || running === null) return false;
  const { voters } = running.core.status().membership;
  const target = hosts.find((host) => !core.includes(host) && voters.includes(host.peer));
  if (target === undefined) return false;
  counts["leadership transfers asked"] += 1;
  note(`${running.watch.peer} transfers leadership to unreachable ${target.peer}`);
  running.core.transferLeadership(target.peer);
  running.driver.wake();
  return true;
}

/**
 * Picks a random set of hosts that has a majority in every membership that any of them may use.
 * Returns null if there is none.
 */
function pickCore(options: HealOptions): Host[] | null {
  const { hosts, random, checker } = options;
  const memberships = listAllMemberships(hosts, checker);
  const memberIds = new Set(memberships.flatMap((each) => [...each.voters, ...each.learners]));
  let core = hosts.filter((host) => host.running !== null && memberIds.has(host.peer));
  if (!isCore(core, memberships)) return null;
  if (random.chance(400)) return core;
  for (const host of [...core].sort(() => (random.chance(500) ? 1 : -1))) {
    const smaller = core.filter((each) => each !== host);
    if (isCore(smaller, memberships)) core = smaller;
  }
  return core;
}

function isCore(core: readonly Host[], memberships: readonly Membership[]): boolean {
  const peerIds = new Set(core.map(({ peer }) => peer));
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
  for (const entry of running.watch.entries) {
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
 * Isolates each host outside the core. The host is killed, fully partitioned, able only to receive,
 * or connected to just one core host.
 */
function isolate({ hosts, network, random, checker }: HealOptions, core: readonly Host[]): void {
  const inside = new Set(core.map(({ number }) => number));
  const isolationModes = new Map<number, string>();
  const bridgeHost = random.pick(core);
  const memberships = listAllMemberships(hosts, checker);
  for (const host of hosts) {
    if (inside.has(host.number)) continue;
    const mode = random.pick(["dead", "cut off", "dumb", "bridged", "bridged"]);
    // An outside leader that reaches a majority is legitimate and need not serve the hosts that it
    // cannot reach, so prevent that case.
    const bridged = hosts.filter(({ number }) => isolationModes.get(number) === "bridged");
    const staysMinority = isMinority([...bridged, host, bridgeHost], memberships);
    isolationModes.set(host.number, mode === "bridged" && !staysMinority ? "cut off" : mode);
    if (mode === "dead") host.kill();
  }
  network.makeReliable(inside);
  network.cut((from, to) => {
    if (inside.has(from) && inside.has(to)) return false;
    if (!inside.has(from) && !inside.has(to)) return true;
    const [outer, inner] = inside.has(from) ? [to, from] : [from, to];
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
