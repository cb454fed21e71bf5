/** One manager: its Raft, its store, and, while it leads, the controllers and the sessions of all nodes. */

import { assert } from "../lib/assert.ts";
import { after } from "../lib/clock.ts";
import type { Proposer, Store } from "../store/types.ts";
import type { Channel } from "../wire/channel.ts";
import type {
  JoinReply,
  JoinRequest,
  RenewReply,
  RenewRequest,
  ToAgent,
  ToManager,
} from "../wire/session.ts";
import { admitNode, certifyOwnNode, type ManagerContext, renewCertificate } from "./admission.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { networkRemovalController } from "./allocator/network-removal.ts";
import { nodeAddressController } from "./allocator/node-addresses.ts";
import { handleAttachmentRequest } from "./attachments.ts";
import type { CertificateAuthority, Identity } from "./ca/authority.ts";
import { rootRotationController } from "./ca/root-rotation.ts";
import type { Controller } from "./controller.ts";
import { type ControllerLoop, createControllerLoop } from "./controller-loop.ts";
import { createDispatcher, type Dispatcher } from "./dispatcher/dispatcher.ts";
import { membershipLookMs } from "./limits.ts";
import { networkMtuController } from "./network-mtu.ts";
import { networkSecretsController } from "./network-secrets.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { rebalanceController } from "./placement/rebalance.ts";
import { nextMembershipStep } from "./raft-membership.ts";
import type { RaftNode } from "./raft-node.ts";
import { ManagerSessions } from "./relay/manager-sessions.ts";
import type { RelayChannel } from "./relay/multiplexer.ts";
import { createRolesController } from "./roles.ts";
import { createSilenceController } from "./silence-controller.ts";

export interface Manager {
  readonly store: Store;
  readonly raft: RaftNode;
  start(): void;
  stop(): Promise<void>;
  /** Takes an agent's connection. A follower carries its session to the leader. */
  acceptSession(channel: Channel<ToAgent, ToManager>, peer: Identity, address: string): void;
  /** Takes a follower's relay connection. Only the leader keeps it. */
  acceptRelay(channel: RelayChannel, peer: Identity): void;
  /** Takes a node in that shows a good token. Any manager can. */
  join(request: JoinRequest, seenAddress: string): Promise<JoinReply>;
  /** A new certificate with the role that the rows give the node now. */
  renew(request: RenewRequest, peer: Identity): Promise<RenewReply>;
  /** A certificate for this manager's own node from the rows as they are here; null when they do not know it. */
  certifyOwn(csrPem: string, nodeId: string): Promise<string | null>;
  /** Answers an AttachmentRequest. Any manager can. */
  attachment(request: unknown, peer: Identity): Promise<unknown>;
  /** Signs for the cluster. */
  readonly authority: CertificateAuthority;
  /** `host:port` of the leader as far as known here. */
  leaderAddress(): string | null;
  /** The dispatcher while this manager leads. */
  dispatcher(): Dispatcher | null;
}

/** Wires a manager; nothing happens before start(). */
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
  #unsubscribe: () => void = () => {};
  #cancelLook: () => void = () => {};
  #running = false;

  constructor(options: ManagerContext) {
    this.store = options.store;
    this.raft = options.raft;
    this.authority = options.authority;
    this.#options = options;
    this.#sessions = new ManagerSessions({ ...options, leaderAddress: () => this.leaderAddress() });
    this.#controllers = [
      createSilenceController(options.clock),
      ...orchestratorControllers,
      allocatorController,
      nodeAddressController,
      networkRemovalController,
      placementController,
      rebalanceController,
      createRolesController(() => raftMembers(this.raft)),
      rootRotationController,
      networkSecretsController,
      networkMtuController,
    ];
  }

  start(): void {
    assert(!this.#running, "a manager is started once");
    this.#running = true;
    this.#unsubscribe = this.raft.onLeadership(() => this.#followLeadership());
    this.raft.start();
    this.#lookAtMembership();
  }

  async stop(): Promise<void> {
    this.#running = false;
    this.#cancelLook();
    this.#sessions.stop();
    this.#followLeadership();
    this.#unsubscribe();
    await this.raft.stop();
  }

  acceptSession(channel: Channel<ToAgent, ToManager>, peer: Identity, address: string): void {
    this.#sessions.acceptSession(channel, { nodeId: peer.nodeId, role: peer.role, address });
  }

  acceptRelay(channel: RelayChannel, peer: Identity): void {
    this.#sessions.acceptRelay(channel, peer.nodeId);
  }

  join(request: JoinRequest, seenAddress: string): Promise<JoinReply> {
    return admitNode(this.#options, request, seenAddress);
  }

  renew(request: RenewRequest, peer: Identity): Promise<RenewReply> {
    return renewCertificate(this.#options, request, peer);
  }

  certifyOwn(csrPem: string, nodeId: string): Promise<string | null> {
    return certifyOwnNode(this.#options, csrPem, nodeId);
  }

  attachment(request: unknown, peer: Identity): Promise<unknown> {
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

  /** Starts and stops what only a leader has. */
  #followLeadership(): void {
    const leads = this.#running && this.raft.isLeader();
    if (leads && this.#leadership === null) {
      const { store, raft, clock, random, log } = this.#options;
      // Decisions end with their term: the next leader makes its own, and no version guards a new task against its twin.
      const { term } = raft.status();
      const proposer: Proposer = { propose: (groups) => raft.propose(groups, term) };
      const parts = { store, proposer, clock, random, log };
      const loop = createControllerLoop({ ...parts, controllers: this.#controllers });
      const { timeouts, probeHost } = this.#options;
      const dispatcher = createDispatcher({ ...parts, timeouts, probeHost });
      this.#leadership = { loop, dispatcher };
      loop.start();
      dispatcher.start();
      this.#sessions.lead(dispatcher);
      log.info({ term }, "this manager leads");
    } else if (!leads && this.#leadership !== null) {
      const { loop, dispatcher } = this.#leadership;
      this.#leadership = null;
      loop.stop();
      this.#sessions.stopLeading();
      dispatcher.stop(this.leaderAddress());
    }
    if (this.#running) this.#sessions.refresh();
  }

  /** The leader looks at Raft's membership again and again: a learner catches up without any row changing. */
  #lookAtMembership(): void {
    if (!this.#running) return;
    if (this.raft.isLeader()) this.#changeMembership();
    this.#sessions.refresh();
    const { clock } = this.#options;
    const next = after(clock.now(), membershipLookMs);
    this.#cancelLook = clock.wakeAt(next, () => this.#lookAtMembership());
  }

  #changeMembership(): void {
    const { log } = this.#options;
    const step = nextMembershipStep(this.store.view(), this.raft.status());
    if (step.kind === "change") {
      const result = this.raft.proposeMembership(step.change);
      if (result.ok) log.info({ change: step.change }, "raft membership change proposed");
      else log.debug({ reason: result.reason }, "raft membership change waits");
    } else if (step.kind === "transfer") this.raft.transferLeadership(step.to);
  }
}

/** Every peer that Raft counts, or is about to. */
function raftMembers(raft: RaftNode): ReadonlySet<string> {
  const { voters, outgoing, learners, learnersNext } = raft.status().membership;
  return new Set([...voters, ...outgoing, ...learners, ...learnersNext]);
}
