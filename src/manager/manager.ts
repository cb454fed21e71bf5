/**
 * A manager consists of a Raft node and a store. The leader also runs the controllers and the
 * sessions of all nodes.
 */

import { assert } from "../lib/assert.ts";
import { after, type ClockDoubt, wakeAligned } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Proposer, Store } from "../store/types.ts";
import type { CertificateAuthority, Identity } from "../wire/authority.ts";
import type { Channel } from "../wire/channel.ts";
import type {
  JoinReply,
  JoinRequest,
  RenewReply,
  RenewRequest,
  ToAgent,
  ToManager,
} from "../wire/session.ts";
import {
  admitNode,
  issueOwnCertificate,
  type ManagerContext,
  renewCertificate,
} from "./admission.ts";
import { handleAttachmentRequest } from "./attachments.ts";
import type { Controller } from "./common/controller.ts";
import { type ControllerLoop, createControllerLoop } from "./controller-loop.ts";
import { createControllers } from "./controllers.ts";
import { createDispatcher, type Dispatcher } from "./dispatcher/dispatcher.ts";
import { hooksOf } from "./hooks.ts";
import { membershipCheckMs, settledMembershipCheckMs } from "./limits.ts";
import { isMembershipSettled, nextMembershipStep } from "./raft-membership.ts";
import type { RaftNode } from "./raft-node.ts";
import { ManagerSessions } from "./relay/manager-sessions.ts";
import type { RelayChannel } from "./relay/multiplexer.ts";

export interface Manager {
  readonly store: Store;
  readonly raft: RaftNode;
  start(): void;
  stop(): Promise<void>;
  /** Accepts an agent's connection. A follower relays the session to the leader. */
  acceptSession(channel: Channel<ToAgent, ToManager>, peer: Identity, address: string): void;
  /** Accepts a follower's relay connection. Only the leader keeps it open. */
  acceptRelay(channel: RelayChannel, peer: Identity): void;
  /** Admits a node that presents a valid join token. Any manager can handle this request. */
  join(request: JoinRequest, remoteAddress: string): Promise<JoinReply>;
  /** Issues a new certificate with the node's current role in the store. */
  renew(request: RenewRequest, peer: Identity): Promise<RenewReply>;
  /**
   * Issues a certificate for this manager's own node from the local store. Returns null if the node
   * is not in the store.
   */
  issueOwnCertificate(csrPem: string, nodeId: string): Promise<string | null>;
  /** Handles an AttachmentRequest. Any manager can handle it. */
  handleAttachment(request: unknown, peer: Identity): Promise<unknown>;
  /** The cluster's certificate authority. */
  readonly authority: CertificateAuthority;
  /** Returns the leader's `host:port`, or null if it is unknown. */
  leaderAddress(): string | null;
  /** Returns the dispatcher if this manager is the leader, and null otherwise. */
  dispatcher(): Dispatcher | null;
  /** Returns null if this manager is the leader and the swarm trusts its wall clock. */
  findClockDoubt(): ClockDoubt | null;
}

/** Creates a manager, which does nothing until start() is called. */
export function createManager(options: ManagerContext): Manager {
  return new ClusterManager(options);
}

class ClusterManager implements Manager {
  readonly store: Store;
  readonly raft: RaftNode;
  readonly authority: CertificateAuthority;
  readonly #options: ManagerContext;
  readonly #controllers: readonly Controller[];
  readonly #sessions: ManagerSessions;
  #leadership: { readonly loop: ControllerLoop; readonly dispatcher: Dispatcher } | null = null;
  readonly #subscriptions: (() => void)[] = [];
  /** True while the membership is checked at the longer interval. */
  #isSettled = false;
  #cancelMembershipCheck: () => void = () => {};
  #running = false;

  constructor(options: ManagerContext) {
    this.store = options.store;
    this.raft = options.raft;
    this.authority = options.authority;
    this.#options = options;
    this.#sessions = new ManagerSessions({
      ...options,
      leaderAddress: () => this.leaderAddress(),
      onRouteChange: () => this.#unsettle(),
    });
    const view = this.store.view();
    this.#controllers = [
      ...createControllers(view, options.clock, () => raftMembers(this.raft)),
      ...hooksOf(view, "controllers").flatMap((hooks) => hooks.onLeaderOnly?.(options) ?? []),
    ];
  }

  start(): void {
    assert(!this.#running, "a manager is started once");
    this.#running = true;
    this.#subscriptions.push(
      this.raft.onLeadership(() => this.#syncLeadership()),
      this.raft.onContact((peer) => this.#sessions.noteRaftMessage(peer)),
      this.raft.onMembership(() => this.#unsettle()),
      this.store.watch(({ changes }) => {
        if (this.#isSettled && changes.some(({ table }) => table === "nodes")) this.#unsettle();
      }),
    );
    this.raft.start();
    this.#checkMembership();
  }

  async stop(): Promise<void> {
    this.#running = false;
    this.#cancelMembershipCheck();
    this.#sessions.stop();
    this.#syncLeadership();
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
    await this.raft.stop();
  }

  acceptSession(channel: Channel<ToAgent, ToManager>, peer: Identity, address: string): void {
    this.#sessions.acceptSession(channel, { nodeId: peer.nodeId, role: peer.role, address });
  }

  acceptRelay(channel: RelayChannel, peer: Identity): void {
    this.#sessions.acceptRelay(channel, peer.nodeId);
  }

  join(request: JoinRequest, remoteAddress: string): Promise<JoinReply> {
    return admitNode(this.#options, request, remoteAddress);
  }

  renew(request: RenewRequest, peer: Identity): Promise<RenewReply> {
    return renewCertificate(this.#options, request, peer);
  }

  issueOwnCertificate(csrPem: string, nodeId: string): Promise<string | null> {
    return issueOwnCertificate(this.#options, csrPem, nodeId);
  }

  handleAttachment(request: unknown, peer: Identity): Promise<unknown> {
    return handleAttachmentRequest(this.#options, request, peer);
  }

  leaderAddress(): string | null {
    const leader = this.raft.status().leader;
    if (leader === null) return null;
    for (const node of this.store.view().table("nodes").by("manager", "yes")) {
      if (node.manager?.raftId === leader) return node.manager.address;
    }
    return null;
  }

  dispatcher(): Dispatcher | null {
    return this.#leadership?.dispatcher ?? null;
  }

  findClockDoubt(): ClockDoubt | null {
    const dispatcher = this.dispatcher();
    return dispatcher === null ? { kind: "unmeasured" } : dispatcher.findClockDoubt();
  }

  /** Starts or stops the leader-only components to match the Raft role. */
  #syncLeadership(): void {
    const isLeader = this.#running && this.raft.isLeader();
    if (isLeader && this.#leadership === null) {
      const { store, raft, clock, random, log } = this.#options;
      // Bind proposals to this term, so that they cannot be committed under the next leader. That
      // leader makes its own decisions, and no version check would prevent both from creating the
      // same task.
      const { term } = raft.status();
      const proposer: Proposer = { propose: (groups) => raft.propose(groups, term) };
      const dependencies = { store, proposer, clock, random, log };
      const loop = createControllerLoop({
        ...dependencies,
        controllers: this.#controllers,
        admits: (group) => raft.admits(group),
      });
      const { timeouts, probeHost } = this.#options;
      const confirmLeadership = async (): Promise<void> => {
        // A read also succeeds on a follower, so check afterward that the term has not changed.
        await raft.linearize();
        if (raft.status().term !== term) throw failure("unavailable", "the leader has changed");
      };
      const dispatcher = createDispatcher({
        ...dependencies,
        confirmLeadership,
        timeouts,
        probeHost,
      });
      this.#leadership = { loop, dispatcher };
      loop.start();
      dispatcher.start();
      this.#sessions.startLeading(dispatcher);
      log.info({ term }, "this manager is now the leader");
    } else if (!isLeader && this.#leadership !== null) {
      const { loop, dispatcher } = this.#leadership;
      this.#leadership = null;
      loop.stop();
      this.#sessions.stopLeading();
      dispatcher.stop(this.leaderAddress());
    }
    if (this.#running) this.#sessions.refresh();
    this.#unsettle();
  }

  /** Polls the Raft membership, because a learner can catch up without any row changing. */
  #checkMembership(): void {
    if (!this.#running) return;
    if (this.raft.isLeader()) this.#changeMembership();
    this.#sessions.refresh();
    this.#scheduleMembershipCheck(
      this.#sessions.isSettled && isMembershipSettled(this.store.view(), this.raft.status()),
    );
  }

  #unsettle(): void {
    if (this.#isSettled && this.#running) this.#scheduleMembershipCheck(false);
  }

  #scheduleMembershipCheck(isSettled: boolean): void {
    const { clock } = this.#options;
    const check = (): void => this.#checkMembership();
    this.#isSettled = isSettled;
    this.#cancelMembershipCheck();
    this.#cancelMembershipCheck = isSettled
      ? wakeAligned(clock, settledMembershipCheckMs, check)
      : clock.wakeAt(after(clock.now(), membershipCheckMs), check);
  }

  #changeMembership(): void {
    const { log } = this.#options;
    const step = nextMembershipStep(this.store.view(), this.raft.status());
    if (step.kind === "change") {
      const result = this.raft.proposeMembership(step.change);
      if (result.ok) log.info({ change: step.change }, "raft membership change proposed");
      else log.debug({ reason: result.reason }, "raft membership change postponed");
    } else if (step.kind === "transfer") this.raft.transferLeadership(step.to);
  }
}

/** Returns all voters and learners, including those of a joint configuration. */
function raftMembers(raft: RaftNode): ReadonlySet<string> {
  const { voters, outgoing, learners, learnersNext } = raft.status().membership;
  return new Set([...voters, ...outgoing, ...learners, ...learnersNext]);
}
