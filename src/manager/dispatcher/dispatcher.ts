/**
 * The dispatcher manages the leader's sessions with all agents. It tracks their liveness, sends
 * assignments and stores status reports.
 */

import { assert } from "../../lib/assert.ts";
import { after, type Clock, type ClockDoubt, type InstantMs, monotonic } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import { Timeouts } from "../../lib/timeouts.ts";
import type { Cluster } from "../../model/cluster.ts";
import { isEncrypted } from "../../model/encryption.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { awaitsUserNamespace } from "../../model/task-user-namespace.ts";
import type { Change, Committed, Proposer, Store, View } from "../../store/types.ts";
import type { FirstAssignments } from "../../wire/session.ts";
import { sessionVersion, type ToAgent, type ToManager } from "../../wire/session.ts";
import { findCluster } from "../common/lookup.ts";
import { hooksOf } from "../hooks.ts";
import { AbsentNodes } from "./absent-nodes.ts";
import { Arrivals, type Hello } from "./arrivals.ts";
import {
  activeIngressNetwork,
  applyDiff,
  assignmentsFor,
  diffAssignments,
  emptyStale,
} from "./assignments.ts";
import { touchedBy } from "./assignments-touched.ts";
import { ClockOffsets } from "./clock-offsets.ts";
import { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import { Leases } from "./leases.ts";
import { isArriving, isStopRequest, LeavingTasks, listArrivals } from "./leaving-tasks.ts";
import { arrivingMsMax, assignWindowMs, leavingMsMax, statusesPerMessageMax } from "./limits.ts";
import { NetworkSessions } from "./network-sessions.ts";
import { countLiveNodes, describeManager, managerAddresses } from "./node-rows.ts";
import { NodeStates } from "./node-states.ts";
import { isDescription, parseStatusReport, storeStatus } from "./reports.ts";
import { createRowWriter, type RowWriter } from "./row-writer.ts";
import {
  type AgentChannel,
  buildMembershipMessage,
  chooseHeartbeatMs,
  isMessage,
  type Session,
  type SessionInfo,
  type SessionPeer,
  syncHeartbeatScale,
} from "./session.ts";
import type { SessionContext, SessionPart } from "./session-part.ts";
import { StaleSessions } from "./stale-sessions.ts";
import type { ProbeHost } from "./stopped-daemons.ts";
import { StoredNotices } from "./stored-notices.ts";

export interface DispatcherOptions {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** See `LeasesOptions`. If absent, no lease is granted. */
  readonly confirmLeadership?: () => Promise<void>;
  readonly probeHost?: ProbeHost | undefined;
  /** The daemon's timeouts. If absent, the dispatcher creates its own. */
  readonly timeouts?: Timeouts | undefined;
}

export interface Dispatcher {
  /** Starts the dispatcher. Nodes that do not connect within a grace period are marked down. */
  start(): void;
  /**
   * Stops the dispatcher and sends every node a goodbye, with the new leader's `host:port` if it is
   * known.
   */
  stop(leader: string | null): void;
  /** Takes over a node's connection. If it cannot be served, it is closed with a goodbye. */
  accept(channel: AgentChannel, peer: SessionPeer): void;
  /** Returns all sessions, in no particular order. */
  sessions(): readonly SessionInfo[];
  /** Returns why this leader's wall clock is not trusted, or null if it is. */
  findClockDoubt(): ClockDoubt | null;
  /** Returns a feature's part, which holds what the nodes have reported to this leader. */
  readonly getPart: SessionContext["getPart"];
}

type GoodbyeReason = Extract<ToAgent, { readonly kind: "goodbye" }>["reason"];

/** Creates a dispatcher, which does nothing until it is started. */
export function createDispatcher(options: DispatcherOptions): Dispatcher {
  return new LeaderDispatcher(options);
}

class LeaderDispatcher implements Dispatcher {
  /**
   * The clock in these options is monotonic, so that setting the wall clock does not make nodes
   * appear silent.
   */
  readonly #options: DispatcherOptions;
  readonly #wallClock: Clock;
  readonly #writer: RowWriter;
  readonly #clockOffsets: ClockOffsets;
  readonly #notices = new StoredNotices(
    (session) => this.#sessions.get(session.nodeId) === session,
  );
  readonly #sessions = new Map<string, Session>();
  readonly #arrivals: Arrivals;
  readonly #networks = new NetworkSessions();
  readonly #absentNodes: AbsentNodes;
  readonly #timeouts: Timeouts;
  readonly #heartbeats: HeartbeatMonitor;
  readonly #states: NodeStates;
  readonly #parts: readonly SessionPart[];
  readonly #leases: Leases;
  readonly #staleSessions = new StaleSessions();
  readonly #leavingTasks = new LeavingTasks();
  /** The ID of the ingress network, while every node needs it. */
  #ingressNetworkId: string | null = null;
  #cancelFlush: (() => void) | null = null;
  #unwatch: (() => void) | null = null;
  #stopped = false;
  #leader: string | null = null;

  constructor(input: DispatcherOptions) {
    const options = { ...input, clock: monotonic(input.clock) };
    this.#options = options;
    this.#wallClock = input.clock;
    this.#writer = createRowWriter(options);
    this.#clockOffsets = new ClockOffsets({
      clock: input.clock.uncorrected ?? input.clock,
      sessions: () => this.#sessions.values(),
      countLiveNodes: () => countLiveNodes(input.store.view()),
    });
    this.#leases = new Leases({ ...input, writer: this.#writer });
    const context: SessionContext = {
      ...input,
      writer: this.#writer,
      sessions: this.#sessions,
      requestFlush: () => this.#scheduleFlush(),
      getPart: (type) => this.getPart(type),
    };
    this.#parts = hooksOf(input.store.view(), "sessionParts").flatMap((types) =>
      types.map((Part) => new Part(context)),
    );
    this.#states = new NodeStates({
      ...options,
      writer: this.#writer,
      getSession: (nodeId) => this.#sessions.get(nodeId),
    });
    const timeouts = input.timeouts ?? new Timeouts(input.clock);
    const heartbeats = new HeartbeatMonitor(
      { ...options, timeouts, sessions: () => this.#sessions.values() },
      (session) => this.#expire(session),
    );
    this.#timeouts = timeouts;
    this.#heartbeats = heartbeats;
    this.#absentNodes = new AbsentNodes({ ...options, timeouts, heartbeats }, (nodeId) =>
      this.#states.declareDown(nodeId),
    );
    this.#arrivals = new Arrivals({
      clock: options.clock,
      log: options.log,
      getSession: (nodeId) => this.#sessions.get(nodeId),
      refuseDuplicate: (channel) => this.#closeChannel(channel, "duplicate"),
    });
  }

  start(): void {
    assert(this.#unwatch === null && !this.#stopped, "a dispatcher is started once");
    this.#unwatch = this.#options.store.watch((committed) => this.#observe(committed));
    const view = this.#options.store.view();
    this.#ingressNetworkId = activeIngressNetwork(view)?.id ?? null;
    this.#absentNodes.expectAll();
    this.#states.start();
    for (const part of this.#parts) part.start?.(view);
    this.#leases.observe();
    // Hold the pending stop requests again. The previous leader may have been delaying them, or may
    // not have told the other nodes to stop routing to these tasks.
    this.#holdTaskStops([...view.table("tasks").by("leaving", "yes")]);
  }

  stop(leader: string | null): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#leader = leader;
    this.#unwatch?.();
    this.#cancelFlush?.();
    this.#writer.stop();
    this.#absentNodes.forgetAll();
    this.#heartbeats.stop();
    this.#states.stop();
    this.#leases.stop();
    for (const part of this.#parts) part.stop?.();
    for (const session of [...this.#sessions.values()]) this.#closeSession(session, "not-leader");
    for (const channel of this.#arrivals.removeAll()) this.#closeChannel(channel, "not-leader");
  }

  sessions(): readonly SessionInfo[] {
    return [...this.#sessions.values()].map(
      ({ id, nodeId, revision, appliedRevision, lastMessageAt, load }) => ({
        nodeId,
        session: id,
        revision,
        appliedRevision,
        lastMessageAt,
        load,
      }),
    );
  }

  findClockDoubt(): ClockDoubt | null {
    return this.#clockOffsets.findDoubt();
  }

  getPart<T extends SessionPart>(type: abstract new (context: SessionContext) => T): T {
    const part = this.#parts.find((one) => one instanceof type);
    assert(part instanceof type, `a feature has the session part ${type.name}`);
    return part;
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
        channel.close("a message must be an object with a kind");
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
      this.#options.log.info({ nodeId: peer.nodeId, reason }, "session closed");
      this.#removeSession(session);
      this.#absentNodes.expect(session.nodeId, peer.relay);
    });
  }

  /** Opens a session for a node that sent a hello, or rejects it. */
  #openSession(channel: AgentChannel, peer: SessionPeer, hello: Hello): Session | null {
    const { store, clock, random, log } = this.#options;
    const view = store.view();
    if (hello.version !== sessionVersion) return this.#closeChannel(channel, "version");
    const cluster = findCluster(view);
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
    const previous = this.#sessions.get(node.id);
    if (previous !== undefined) this.#closeSession(previous, "superseded");
    this.#absentNodes.markConnected(node.id);

    // The node must start with the same peers as the others, and with current ones.
    if (this.#networks.peers.isStale) this.#flush();
    this.#holdNodeTasks(node.id, view);
    this.#holdTaskStarts([...view.table("tasks").by("node", node.id)].filter(isArriving), view);
    // The node may have returned with an earlier release, which its row does not show yet.
    const ignoresNamespaces = hello.description.userNamespaces === undefined;
    const isHeld = (task: Task) =>
      this.#leavingTasks.isHeld(task.id) || (ignoresNamespaces && awaitsUserNamespace(task));
    const { sent, set } = assignmentsFor(view, node.id, isHeld, this.#networks.peers);
    const session: Session = {
      id: random.id(),
      nodeId: node.id,
      channel,
      peer,
      isHeld,
      listenAddress: hello.clusterAddress,
      instance: hello.instance,
      attempt: hello.attempt ?? 0,
      heartbeatMs: chooseHeartbeatMs(view, random),
      scale: 1,
      sent,
      leftNetworks: new Map(),
      revision: 1,
      appliedRevision: 0,
      lastMessageAt: clock.now(),
      cancelDeadline: () => {},
      stale: emptyStale(),
      membership: "",
      load: null,
      registered: false,
    };
    this.#sessions.set(node.id, session);
    this.#leavingTasks.sessionOpened(node.id, session.revision);
    for (const id of session.sent.networks.keys()) this.#networks.join(session, id);
    this.#heartbeats.watch(session, hello.patience);
    this.#clockOffsets.note(session, hello.wallClockMs);
    channel.send({ kind: "welcome", session: session.id, heartbeatMs: session.heartbeatMs });
    syncHeartbeatScale(session, view, this.#timeouts.minimumFactor);
    this.#sendMembership(session, view, managerAddresses(view), cluster);
    for (const part of this.#parts) part.sessionOpened?.(session, view);
    const first: FirstAssignments = {};
    for (const part of this.#parts) Object.assign(first, part.firstAssignments?.(session, view));
    channel.send({ kind: "assign-all", revision: session.revision, set, ...first });
    this.#heartbeats.sendSuspects(session);
    this.#storeStatuses(session, hello.statuses);
    if (hello.isShuttingDown === true) this.#states.declareShuttingDown(session);
    this.#states.register(session, hello.description);
    log.info({ nodeId: node.id, session: session.id }, "session opened");
    return session;
  }

  #receive(session: Session, message: ToManager): void {
    session.lastMessageAt = this.#options.clock.now();
    switch (message.kind) {
      case "heartbeat":
        session.load = message.load ?? session.load;
        this.#heartbeats.noteHeartbeat(session, message);
        this.#clockOffsets.note(session, message.wallClockMs);
        // A follower answers the heartbeats of the sessions that it relays.
        if (session.peer.relay === undefined) {
          session.channel.send({ kind: "heartbeat-reply", sequence: message.sequence });
        }
        syncHeartbeatScale(session, this.#options.store.view(), this.#timeouts.minimumFactor);
        return;
      case "status":
        this.#storeStatuses(session, message.updates);
        return;
      case "lease-request":
        this.#leases.request(session.nodeId, message, (granted) =>
          session.channel.send({ kind: "lease-grant", ...granted }),
        );
        return;
      case "applied":
        if (Number.isSafeInteger(message.revision) && message.revision <= session.revision) {
          session.appliedRevision = Math.max(session.appliedRevision, message.revision);
          this.#networks.pruneLeft(session);
          this.#releaseTasks(
            this.#leavingTasks.markApplied(session.nodeId, session.appliedRevision),
          );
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
        session.channel.close("received a second hello");
        return;
      case "find-image":
        // The node's image store handles this message before it reaches the dispatcher.
        return;
      default:
        // The parts also ignore the unknown messages of a newer agent.
        for (const part of this.#parts) part.receive?.(session, message);
    }
  }

  // Liveness.

  #expire(session: Session): void {
    const { clock, log } = this.#options;
    const silentMs = clock.now() - session.lastMessageAt;
    log.warn({ nodeId: session.nodeId, silentMs }, "heartbeats missed");
    this.#removeSession(session);
    session.channel.close("heartbeats missed");
    this.#absentNodes.markOverdue(session.nodeId);
  }

  // Statuses.

  #storeStatuses(session: Session, updates: readonly unknown[]): void {
    if (!Array.isArray(updates)) return;
    for (const update of updates.slice(0, statusesPerMessageMax)) {
      const report = parseStatusReport(update);
      if (report === null) {
        this.#options.log.warn({ nodeId: session.nodeId }, "dropped a malformed status report");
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
    const view = this.#options.store.view();
    const leaving: Task[] = [];
    for (const change of changes) {
      const touched = touchedBy(change, view);
      for (const nodeId of touched.nodes) this.#markStale(this.#sessions.get(nodeId));
      this.#networks.observe(touched);
      for (const part of this.#parts) part.observe?.(change, view);
      if (change.table === "nodes") this.#observeNode(change);
      if (change.table === "clusters") this.#markMembershipStale();
      if (change.table === "tasks" && isStopRequest(change)) leaving.push(change.after);
    }
    this.#holdTaskStops(leaving);
    this.#holdTaskStarts(listArrivals(changes), view);
    this.#leases.observe();
    const ingressId = activeIngressNetwork(view)?.id ?? null;
    if (ingressId !== this.#ingressNetworkId) this.#networks.queue(this.#sessions.values());
    this.#ingressNetworkId = ingressId;
    if (this.#networks.isStale) this.#scheduleFlush();
  }

  /** Delays the stop of tasks until no node on their networks routes clients to them. */
  #holdTaskStops(tasks: readonly Task[]): void {
    if (tasks.length === 0) return;
    const { clock } = this.#options;
    const deadline = after(clock.now(), leavingMsMax);
    const attached = tasks.filter(({ attachments }) => attachments.length > 0);
    // The tasks join one batch, so their nodes are listed only once.
    const nodeIds = this.#routingNodes(attached.flatMap(({ attachments }) => attachments));
    for (const [index, { id }] of attached.entries()) {
      this.#holdTask(id, index === 0 ? nodeIds : [], deadline);
    }
    this.#scheduleFlush();
  }

  /** Delays the start of tasks until the nodes that a feature names know their addresses. */
  #holdTaskStarts(tasks: readonly Task[], view: View): void {
    if (tasks.length === 0) return;
    const finders = this.#parts.flatMap((part) => part.holdStarts?.(view) ?? []);
    for (const task of tasks) {
      const nodeIds = finders.flatMap((findNodes) => findNodes(task));
      if (nodeIds.length === 0) continue;
      this.#holdTask(task.id, nodeIds, after(this.#options.clock.now(), arrivingMsMax));
      this.#scheduleFlush();
    }
  }

  #routingNodes(attachments: Task["attachments"]): Set<string> {
    return this.#networks.listRoutingNodes(attachments, this.#absentNodes.ids());
  }

  #holdTask(taskId: string, nodeIds: Iterable<string>, deadline: InstantMs): void {
    if (!this.#leavingTasks.hold(taskId, nodeIds, deadline)) return;
    this.#options.clock.wakeAt(deadline, () =>
      this.#releaseTasks(this.#leavingTasks.releaseExpired(deadline)),
    );
  }

  /**
   * Delays the stop of a reconnected node's tasks. That node may still route clients to them, and
   * so may nodes that have not connected to a new leader yet.
   */
  #holdNodeTasks(nodeId: string, view: View): void {
    const deadline = after(this.#options.clock.now(), leavingMsMax);
    for (const { id, status, desired, attachments } of view.table("tasks").by("node", nodeId)) {
      const isLeaving = status.state === "running" && isTerminal(desired);
      if (!isLeaving || attachments.length === 0 || this.#leavingTasks.isHeld(id)) continue;
      this.#holdTask(id, this.#routingNodes(attachments).add(nodeId), deadline);
      this.#scheduleFlush();
    }
  }

  /** Lets the start or stop requests for these tasks be sent to their nodes. */
  #releaseTasks(taskIds: readonly string[]): void {
    if (taskIds.length === 0 || this.#stopped) return;
    const tasks = this.#options.store.view().table("tasks");
    for (const id of taskIds) {
      this.#markStale(this.#sessions.get(tasks.get(id)?.nodeId ?? ""));
    }
  }

  #observeNode({ before, after }: Extract<Change, { readonly table: "nodes" }>): void {
    if (after === null) {
      const id = before?.id ?? "";
      this.#absentNodes.forget(id);
      this.#heartbeats.forget(id);
      this.#releaseTasks(this.#leavingTasks.markNodeLost(id));
      const session = this.#sessions.get(id);
      if (session !== undefined) this.#closeSession(session, "removed");
    } else if (after.state === "down") {
      this.#absentNodes.forget(after.id);
      this.#releaseTasks(this.#leavingTasks.markNodeLost(after.id));
    }
    if (before !== null) this.#states.observe(before.id, after);
    if (describeManager(before) !== describeManager(after)) this.#markMembershipStale();
  }

  #markMembershipStale(): void {
    for (const session of this.#sessions.values()) this.#staleSessions.memberships.add(session);
    this.#scheduleFlush();
  }

  #markStale(session: Session | undefined): void {
    if (session === undefined) return;
    this.#staleSessions.tasks.add(session);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#cancelFlush !== null || this.#stopped) return;
    const { clock } = this.#options;
    this.#cancelFlush = clock.wakeAt(after(clock.now(), assignWindowMs), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #flush(): void {
    const view = this.#options.store.view();
    const stale = new Set([...this.#staleSessions.takeTasks(), ...this.#networks.takeStale(view)]);
    // A node that confirms a revision has then also applied the routes of the same change.
    for (const part of this.#parts) part.flush?.(view);
    for (const session of stale) this.#sendDiff(session, view);
    this.#releaseTasks(this.#leavingTasks.markSent((nodeId) => this.#sessions.get(nodeId) ?? null));
    const outdated = this.#staleSessions.takeMemberships();
    if (this.#networks.isStale || !this.#staleSessions.isEmpty) this.#scheduleFlush();
    if (outdated.length === 0) return;
    const managers = managerAddresses(view);
    const cluster = findCluster(view);
    for (const session of outdated) this.#sendMembership(session, view, managers, cluster);
  }

  #sendDiff(session: Session, view: View): void {
    const { sent, stale, nodeId } = session;
    if (this.#sessions.get(nodeId) !== session) return;
    session.stale = emptyStale();
    const diff = diffAssignments(sent, view, nodeId, stale, session.isHeld, this.#networks.peers);
    if (diff === null) return;
    for (const { id } of diff.put.networks) this.#networks.join(session, id);
    for (const id of diff.remove.networks) session.leftNetworks.set(id, session.revision + 1);
    applyDiff(sent, diff);
    // Send the secrets of an encrypted network before the network itself.
    if (diff.put.networks.some(isEncrypted) || diff.remove.networks.length > 0) {
      this.#sendMembership(session, view, managerAddresses(view), findCluster(view));
    }
    const from = session.revision;
    session.revision += 1;
    session.channel.send({ kind: "assign-diff", from, revision: session.revision, ...diff });
  }

  #sendMembership(
    session: Session,
    view: View,
    managers: readonly string[],
    cluster: Cluster | null,
  ): void {
    const node = view.table("nodes").get(session.nodeId);
    if (node === undefined) return;
    const message = buildMembershipMessage(session, node, managers, cluster, view);
    const text = JSON.stringify(message);
    if (text === session.membership) return;
    session.membership = text;
    session.channel.send(message);
  }

  // Session teardown.

  #closeSession(session: Session, reason: GoodbyeReason): void {
    this.#removeSession(session);
    this.#closeChannel(session.channel, reason);
  }

  #removeSession(session: Session): void {
    this.#heartbeats.unwatch(session);
    this.#networks.remove(session);
    this.#staleSessions.remove(session);
    this.#sessions.delete(session.nodeId);
  }

  #closeChannel(channel: AgentChannel, reason: GoodbyeReason): null {
    channel.send({ kind: "goodbye", reason, leader: this.#leader });
    channel.close(reason);
    return null;
  }
}
