/** The dispatcher: the leader's sessions with all agents, their liveness, assignments and reports. */
import { assert } from "../../lib/assert.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import { Timeouts } from "../../lib/timeouts.ts";
import type { Cluster } from "../../model/cluster.ts";
import { isEncrypted } from "../../model/encryption.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change, Committed, Proposer, Store, View } from "../../store/types.ts";
import { sessionVersion, type ToAgent, type ToManager } from "../../wire/session.ts";
import { AbsentNodes } from "./absent-nodes.ts";
import { Arrivals, type Hello } from "./arrivals.ts";
import {
  assignmentsFor,
  diffAssignments,
  networkOfAll,
  nothingStale,
  patch,
  setOf,
} from "./assignments.ts";
import { touchedBy } from "./assignments-touched.ts";
import { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import { isToldToStop, LeavingTasks, nodesOn } from "./leaving-tasks.ts";
import { assignWindowMs, leavingMsMax, statusesPerMessageMax } from "./limits.ts";
import { clusterOf, managersOf } from "./node-rows.ts";
import { NodeStates } from "./node-states.ts";
import { checkedReport, isDescription, storeStatus } from "./reports.ts";
import { createRowWriter, type RowWriter } from "./row-writer.ts";
import {
  type AgentChannel,
  adjustPace,
  heartbeatMsOf,
  isMessage,
  membershipOf,
  type Session,
  type SessionInfo,
  type SessionPeer,
} from "./session.ts";
import type { ProbeHost } from "./stopped-daemons.ts";
import { StoredNotices } from "./stored-notices.ts";

export interface DispatcherParts {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly probeHost?: ProbeHost | undefined;
  /** The daemon's timeouts. Absent: this component has its own. */
  readonly timeouts?: Timeouts | undefined;
}

export interface Dispatcher {
  /** Begins to lead. Nodes that are not heard of for a while are down. */
  start(): void;
  /** Stops leading: says goodbye to every node, with the new leader's `host:port` where it is known. */
  stop(leader: string | null): void;
  /** Takes a node's connection over; refuses with a goodbye what it cannot serve. */
  accept(channel: AgentChannel, peer: SessionPeer): void;
  /** Every session, in no order. */
  sessions(): readonly SessionInfo[];
}

type Goodbye = Extract<ToAgent, { readonly kind: "goodbye" }>["reason"];

/** A dispatcher that does nothing until it is started. */
export function createDispatcher(parts: DispatcherParts): Dispatcher {
  return new LeaderDispatcher(parts);
}

class LeaderDispatcher implements Dispatcher {
  /** Their clock is the monotonic one: a leader whose time is set must not think its nodes silent. */
  readonly #parts: DispatcherParts;
  readonly #wallClock: Clock;
  readonly #writer: RowWriter;
  readonly #notices = new StoredNotices(
    (session) => this.#sessions.get(session.nodeId) === session,
  );
  readonly #sessions = new Map<string, Session>();
  readonly #arrivals: Arrivals;
  /** Sessions that know a network. */
  readonly #byNetwork = new Map<string, Set<Session>>();
  readonly #absent: AbsentNodes;
  readonly #timeouts: Timeouts;
  readonly #heartbeats: HeartbeatMonitor;
  readonly #states: NodeStates;
  readonly #stale = new Set<Session>();
  readonly #leaving = new LeavingTasks();
  readonly #isHeld = (taskId: string): boolean => this.#leaving.isHeld(taskId);
  /** Id of the network that every node has now. */
  #networkOfAll: string | null = null;
  #membershipStale = false;
  #cancelFlush: (() => void) | null = null;
  #unwatch: (() => void) | null = null;
  #stopped = false;
  #leader: string | null = null;

  constructor(given: DispatcherParts) {
    const parts = { ...given, clock: monotonic(given.clock) };
    this.#parts = parts;
    this.#wallClock = given.clock;
    this.#writer = createRowWriter(parts);
    this.#states = new NodeStates({
      ...parts,
      writer: this.#writer,
      sessionOf: (nodeId) => this.#sessions.get(nodeId),
    });
    const timeouts = given.timeouts ?? new Timeouts(given.clock);
    const heartbeats = new HeartbeatMonitor(
      { ...parts, timeouts, sessions: () => this.#sessions.values() },
      (one) => this.#expire(one),
    );
    this.#timeouts = timeouts;
    this.#heartbeats = heartbeats;
    this.#absent = new AbsentNodes({ ...parts, timeouts, heartbeats }, (nodeId) =>
      this.#states.declareDown(nodeId),
    );
    this.#arrivals = new Arrivals({
      clock: parts.clock,
      log: parts.log,
      getSession: (nodeId) => this.#sessions.get(nodeId),
      refuseDuplicate: (channel) => this.#closeChannel(channel, "duplicate"),
    });
  }

  start(): void {
    assert(this.#unwatch === null && !this.#stopped, "a dispatcher is started once");
    this.#unwatch = this.#parts.store.watch((committed) => this.#observe(committed));
    const view = this.#parts.store.view();
    this.#networkOfAll = networkOfAll(view)?.id ?? null;
    this.#absent.expectAll();
    this.#states.start();
    // An earlier leader may have been waiting for the nodes, or not even have told them.
    const running = [...view.table("tasks").by("state", "running")];
    this.#hold(running.filter(({ desired }) => isTerminal(desired)));
  }

  stop(leader: string | null): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#leader = leader;
    this.#unwatch?.();
    this.#cancelFlush?.();
    this.#writer.stop();
    this.#absent.forgetAll();
    this.#heartbeats.stop();
    this.#states.stop();
    for (const session of [...this.#sessions.values()]) this.#closeSession(session, "not-leader");
    for (const channel of this.#arrivals.removeAll()) this.#closeChannel(channel, "not-leader");
  }

  sessions(): readonly SessionInfo[] {
    return [...this.#sessions.values()].map(
      ({ id, nodeId, revision, appliedRevision, lastHeardAt, load }) => ({
        nodeId,
        session: id,
        revision,
        appliedRevision,
        lastHeardAt,
        load,
      }),
    );
  }

  accept(channel: AgentChannel, peer: SessionPeer): void {
    if (this.#stopped) {
      this.#closeChannel(channel, "not-leader");
      return;
    }
    this.#arrivals.add(channel, this.#timeouts);
    let session: Session | null = null;
    channel.onMessage((message) => {
      if (this.#stopped) return;
      if (!isMessage(message)) {
        channel.close("a message is an object with a kind");
        return;
      }
      if (session !== null) {
        if (this.#sessions.get(session.nodeId) === session) this.#receive(session, message);
        return;
      }
      const hello = this.#arrivals.takeHello(channel, message);
      if (hello === null) return;
      this.#arrivals.admit(channel, peer, hello, () => {
        session = this.#openSession(channel, peer, hello);
      });
    });
    channel.onClose((reason) => {
      this.#arrivals.remove(channel);
      if (session === null || this.#sessions.get(session.nodeId) !== session) return;
      this.#parts.log.info({ nodeId: peer.nodeId, reason }, "session closed");
      this.#drop(session);
      this.#absent.expect(session.nodeId, peer.relay);
    });
  }

  /** Opens the session of a node that said hello, or refuses it. */
  #openSession(channel: AgentChannel, peer: SessionPeer, hello: Hello): Session | null {
    const { store, clock, random, log } = this.#parts;
    const view = store.view();
    if (hello.version !== sessionVersion) return this.#closeChannel(channel, "version");
    const cluster = clusterOf(view);
    const node = view.table("nodes").get(peer.nodeId);
    if (node === undefined || hello.nodeId !== peer.nodeId) {
      const removed = cluster?.removedNodes.includes(peer.nodeId) === true;
      return this.#closeChannel(channel, removed ? "removed" : "unknown-node");
    }
    if (!isDescription(hello.description) || typeof hello.clusterAddress !== "string") {
      log.warn({ nodeId: node.id }, "a node's hello is malformed");
      channel.close("hello: the description or the address is malformed");
      return null;
    }
    const before = this.#sessions.get(node.id);
    if (before !== undefined) this.#closeSession(before, "superseded");
    this.#absent.arrived(node.id);

    this.#holdOwn(node.id, view);
    const session: Session = {
      id: random.id(),
      nodeId: node.id,
      channel,
      peer,
      listening: hello.clusterAddress,
      instance: hello.instance,
      attempt: hello.attempt ?? 0,
      heartbeatMs: heartbeatMsOf(cluster, random),
      scale: 1,
      have: assignmentsFor(view, node.id, this.#isHeld),
      left: new Map(),
      revision: 1,
      appliedRevision: 0,
      lastHeardAt: clock.now(),
      cancelDeadline: () => {},
      stale: nothingStale(),
      membership: "",
      load: null,
      registered: false,
    };
    this.#sessions.set(node.id, session);
    this.#leaving.sessionOpened(node.id, session.revision);
    for (const id of session.have.networks.keys()) this.#joinNetwork(session, id);
    this.#heartbeats.watch(session, hello.patience);
    channel.send({ kind: "welcome", session: session.id, heartbeatMs: session.heartbeatMs });
    adjustPace(session, view, this.#timeouts.floor);
    this.#tellMembership(session, view, managersOf(view), cluster);
    channel.send({ kind: "assign-all", revision: session.revision, set: setOf(session.have) });
    this.#heartbeats.tellSuspects(session);
    this.#takeStatuses(session, hello.statuses);
    if (hello.isShuttingDown === true) this.#states.declareShuttingDown(session);
    this.#states.register(session, hello.description);
    log.info({ nodeId: node.id, session: session.id }, "session opened");
    return session;
  }

  #receive(session: Session, message: ToManager): void {
    session.lastHeardAt = this.#parts.clock.now();
    switch (message.kind) {
      case "heartbeat":
        session.load = message.load ?? session.load;
        this.#heartbeats.noteHeartbeat(session, message);
        // A follower answers the heartbeats of the sessions that it carries.
        if (session.peer.relay === undefined) {
          session.channel.send({ kind: "heartbeat-reply", sequence: message.sequence });
        }
        adjustPace(session, this.#parts.store.view(), this.#timeouts.floor);
        return;
      case "status":
        this.#takeStatuses(session, message.updates);
        return;
      case "applied":
        if (Number.isSafeInteger(message.revision) && message.revision <= session.revision) {
          session.appliedRevision = Math.max(session.appliedRevision, message.revision);
          this.#forgetLeft(session);
          this.#release(this.#leaving.applied(session.nodeId, session.appliedRevision));
        }
        return;
      case "describe":
        if (isDescription(message.description)) this.#states.register(session, message.description);
        return;
      case "stopping":
        this.#states.declareStopping(session, message.leavesSwarm === true);
        return;
      case "host-shutdown":
        this.#states.declareShuttingDown(session);
        return;
      case "hello":
        session.channel.close("hello is said once");
        return;
      case "find-image":
        // The node's image store answers it, before the dispatcher sees it.
        return;
      default:
        // A newer agent may say more than this manager knows.
        message satisfies never;
    }
  }

  // Liveness.

  #expire(session: Session): void {
    const { clock, log } = this.#parts;
    const silentMs = clock.now() - session.lastHeardAt;
    log.warn({ nodeId: session.nodeId, silentMs }, "heartbeats missed");
    this.#drop(session);
    session.channel.close("heartbeats missed");
    this.#absent.giveUp(session.nodeId);
  }

  // Statuses.

  #takeStatuses(session: Session, updates: readonly unknown[]): void {
    if (!Array.isArray(updates)) return;
    for (const update of updates.slice(0, statusesPerMessageMax)) {
      const report = checkedReport(update);
      if (report === null) {
        this.#parts.log.warn({ nodeId: session.nodeId }, "a status report is malformed; dropped");
        continue;
      }
      const { taskId, status } = report;
      this.#writer.write(
        `task/${taskId}`,
        (view) =>
          storeStatus(
            view.table("tasks").get(taskId),
            session.nodeId,
            status,
            this.#wallClock.now(),
          ),
        () => this.#notices.add(session, taskId),
      );
    }
  }

  // Assignments and membership.

  #observe({ changes }: Committed): void {
    const view = this.#parts.store.view();
    const leaving: Task[] = [];
    for (const change of changes) {
      const touched = touchedBy(change, view);
      for (const nodeId of touched.nodes) this.#markStale(this.#sessions.get(nodeId));
      for (const networkId of touched.networks) {
        for (const session of this.#byNetwork.get(networkId) ?? []) this.#markStale(session);
      }
      for (const { of, id, networkIds } of touched.endpoints) {
        for (const networkId of networkIds) {
          for (const session of this.#byNetwork.get(networkId) ?? []) {
            session.stale[of].add(id);
            this.#stale.add(session);
            this.#scheduleFlush();
          }
        }
      }
      if (change.table === "nodes") this.#observeNode(change);
      if (change.table === "clusters") this.#changeMembership();
      if (change.table === "tasks" && isToldToStop(change)) leaving.push(change.after);
    }
    this.#hold(leaving);
    const ofAll = networkOfAll(view)?.id ?? null;
    if (ofAll === this.#networkOfAll) return;
    this.#networkOfAll = ofAll;
    for (const session of this.#sessions.values()) this.#markStale(session);
  }

  /** Delays the stop of tasks until no node on their networks routes clients to them. */
  #hold(tasks: readonly Task[]): void {
    if (tasks.length === 0) return;
    const { clock } = this.#parts;
    const until = after(clock.now(), leavingMsMax);
    for (const { id, attachments } of tasks) {
      if (attachments.length > 0) this.#holdFor(id, this.#nodesOf(attachments), until);
    }
    this.#scheduleFlush();
  }

  #nodesOf(attachments: Task["attachments"]): Set<string> {
    return nodesOn(attachments, this.#byNetwork, this.#absent.ids());
  }

  #holdFor(taskId: string, nodeIds: Iterable<string>, until: InstantMs): void {
    if (!this.#leaving.hold(taskId, nodeIds, until)) return;
    this.#parts.clock.wakeAt(until, () => this.#release(this.#leaving.expired(until)));
  }

  /** Delays the stop of this node's tasks: after an absence it still routes clients to them, and so may nodes that a new leader has not heard yet. */
  #holdOwn(nodeId: string, view: View): void {
    const until = after(this.#parts.clock.now(), leavingMsMax);
    for (const { id, status, desired, attachments } of view.table("tasks").by("node", nodeId)) {
      const isLeaving = status.state === "running" && isTerminal(desired);
      if (!isLeaving || attachments.length === 0 || this.#isHeld(id)) continue;
      this.#holdFor(id, this.#nodesOf(attachments).add(nodeId), until);
      this.#scheduleFlush();
    }
  }

  /** Their nodes may hear now that these tasks are to stop. */
  #release(taskIds: readonly string[]): void {
    if (taskIds.length === 0 || this.#stopped) return;
    const tasks = this.#parts.store.view().table("tasks");
    for (const id of taskIds) {
      this.#markStale(this.#sessions.get(tasks.get(id)?.nodeId ?? ""));
    }
  }

  #observeNode({ before, after: now }: Extract<Change, { readonly table: "nodes" }>): void {
    if (now === null) {
      const id = before?.id ?? "";
      this.#absent.forget(id);
      this.#heartbeats.forget(id);
      this.#release(this.#leaving.lost(id));
      const session = this.#sessions.get(id);
      if (session !== undefined) this.#closeSession(session, "removed");
    } else if (now.state === "down") {
      this.#absent.forget(now.id);
      this.#release(this.#leaving.lost(now.id));
    }
    if (before !== null) this.#states.observe(before.id, now);
    if (JSON.stringify(before?.manager ?? null) !== JSON.stringify(now?.manager ?? null)) {
      this.#changeMembership();
    }
  }

  #changeMembership(): void {
    this.#membershipStale = true;
    this.#scheduleFlush();
  }

  #markStale(session: Session | undefined): void {
    if (session === undefined) return;
    session.stale.own = true;
    this.#stale.add(session);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#cancelFlush !== null || this.#stopped) return;
    const { clock } = this.#parts;
    this.#cancelFlush = clock.wakeAt(after(clock.now(), assignWindowMs), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #flush(): void {
    const view = this.#parts.store.view();
    const stale = [...this.#stale];
    this.#stale.clear();
    for (const session of stale) this.#assign(session, view);
    this.#release(this.#leaving.sent((nodeId) => this.#sessions.get(nodeId) ?? null));
    if (!this.#membershipStale) return;
    this.#membershipStale = false;
    const managers = managersOf(view);
    const cluster = clusterOf(view);
    for (const session of this.#sessions.values()) {
      this.#tellMembership(session, view, managers, cluster);
    }
  }

  #assign(session: Session, view: View): void {
    const { have, stale, nodeId } = session;
    session.stale = nothingStale();
    const diff = diffAssignments(have, view, nodeId, stale, this.#isHeld);
    if (diff === null) return;
    for (const { id } of diff.put.networks) this.#joinNetwork(session, id);
    for (const id of diff.remove.networks) session.left.set(id, session.revision + 1);
    patch(have, diff);
    // The secrets of an encrypted network come before it.
    if (diff.put.networks.some(isEncrypted) || diff.remove.networks.length > 0) {
      this.#tellMembership(session, view, managersOf(view), clusterOf(view));
    }
    const from = session.revision;
    session.revision += 1;
    session.channel.send({ kind: "assign-diff", from, revision: session.revision, ...diff });
  }

  #tellMembership(
    session: Session,
    view: View,
    managers: readonly string[],
    cluster: Cluster | null,
  ): void {
    const node = view.table("nodes").get(session.nodeId);
    if (node === undefined) return;
    const message = membershipOf(session, node, managers, cluster, view);
    const text = JSON.stringify(message);
    if (text === session.membership) return;
    session.membership = text;
    session.channel.send(message);
  }

  #joinNetwork(session: Session, networkId: string): void {
    session.left.delete(networkId);
    const found = this.#byNetwork.get(networkId);
    if (found === undefined) this.#byNetwork.set(networkId, new Set([session]));
    else found.add(session);
  }

  /** Ends what the session has to do with networks that its node has left. */
  #forgetLeft(session: Session): void {
    for (const [id, revision] of session.left) {
      if (revision > session.appliedRevision) continue;
      session.left.delete(id);
      this.#leaveNetwork(session, id);
    }
  }

  #leaveNetwork(session: Session, networkId: string): void {
    const found = this.#byNetwork.get(networkId);
    found?.delete(session);
    if (found?.size === 0) this.#byNetwork.delete(networkId);
  }

  // Ends.

  #closeSession(session: Session, reason: Goodbye): void {
    this.#drop(session);
    this.#closeChannel(session.channel, reason);
  }

  #drop(session: Session): void {
    this.#heartbeats.unwatch(session);
    const networks = [...session.have.networks.keys(), ...session.left.keys()];
    for (const id of networks) this.#leaveNetwork(session, id);
    this.#stale.delete(session);
    this.#sessions.delete(session.nodeId);
  }

  #closeChannel(channel: AgentChannel, reason: Goodbye): null {
    channel.send({ kind: "goodbye", reason, leader: this.#leader });
    channel.close(reason);
    return null;
  }
}
