/** Reconciles the kernel's networks and the resolver's names with what a node's tasks and containers need, one pass at a time. */
import type { NativeCore } from "../../engine/native-core.ts";
import { after, type Clock, sleep } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { NetworkOp } from "../../wire/native.ts";
import type { NetworkCheckReply } from "../../wire/session.ts";
import { asDumped, diffNetworks, type KernelState } from "../plan/diff.ts";
import { gatewayNetworkName } from "../plan/gateway-network.ts";
import { forwardsIpv6, hostInterfacesOf } from "../plan/host-interfaces.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import { type NetworkState, planNetworks, sandboxPrefix } from "../plan/plan.ts";
import type { HostFirewall } from "./host-firewall.ts";
import {
  driftConfirmMs,
  networkOpsMax,
  networkReconcileMs,
  portInUseRetryMs,
  retryMsMax,
  retryMsMin,
} from "./limits.ts";
import {
  blockingReasons,
  classifyFailures,
  type NetworkFailures,
  noFailures,
} from "./network-failures.ts";
import type { NetworkUsers } from "./network-users.ts";
import type { NetworkAssignment } from "./networks.ts";
import { ResolverReconciler } from "./resolver-reconciler.ts";

export interface NetworkReconcilerOptions {
  readonly native: NativeCore;
  readonly clock: Clock;
  readonly log: Log;
  readonly users: NetworkUsers;
  readonly firewall?: HostFirewall;
  /** Networks that this node has for itself. */
  readonly locals: () => readonly LocalNetwork[];
  /** Adds `docker_gwbridge` to them, outside these subnets. Absent: overlay networks use their own uplinks. */
  readonly createGateway?: (avoid: readonly string[]) => Promise<void>;
  /** Where a container's resolver asks for names that are not ours. */
  readonly upstreams: () => Promise<readonly string[]>;
}

/** The assignment of a node that is in no swarm. */
const nothing: NetworkAssignment = {
  revision: 0,
  nodeId: "",
  localAddress: "",
  dataPathPort: 0,
  networks: [],
  peers: [],
  endpoints: [],
};

/** The result of a pass; `all` is why nothing could be done. */
type Outcome =
  | { readonly all: string }
  | { readonly all: null; readonly want: NetworkState; readonly failures: NetworkFailures };
interface Waiter {
  /** The first pass that may answer it. */
  readonly pass: number;
  readonly resolve: (outcome: Outcome) => void;
}

export class NetworkReconciler {
  readonly #options: NetworkReconcilerOptions;
  readonly #resolver: ResolverReconciler;
  #assignment: NetworkAssignment = nothing;
  /** Told each revision of the assignment once all of it is in force. */
  #onApplied: (revision: number) => void = () => {};
  readonly #assignedListeners = new Set<() => void>();
  /** The kernel's state as last seen; null: read it again. */
  #have: KernelState | null = null;
  /** The state that was in force last. */
  #before: NetworkState | null = null;
  #planned: NetworkState | null = null;
  #waiters: Waiter[] = [];
  #applied = -1;
  #started = false;
  #running = false;
  #wanted = false;
  #pass = 0;
  #retryMs = retryMsMin;
  /** The next pass must read the kernel, even if the running pass stores what it has seen. */
  #rereads = false;
  /** The failures that were logged last, so that each is logged once. */
  #told = "";
  #gatewayProblem: string | null = null;
  #cancelRetry: () => void = () => {};
  #cancelReconcile: () => void = () => {};
  #forget: () => void = () => {};

  constructor(options: NetworkReconcilerOptions) {
    this.#options = options;
    this.#resolver = new ResolverReconciler(options.native);
  }

  /** The last one of the managers. */
  get assignment(): NetworkAssignment {
    return this.#assignment;
  }

  /** The state that was planned last; null before the first pass. */
  get current(): NetworkState | null {
    return this.#planned;
  }

  /** True if a manager has sent an assignment, or the stored one has overlay networks. */
  get isInSwarm(): boolean {
    return this.#assignment.places !== undefined || this.#assignment.networks.length > 0;
  }

  /** Why `docker_gwbridge` could not be created, or null. */
  get gatewayProblem(): string | null {
    return this.#gatewayProblem;
  }

  /** Creates `docker_gwbridge` if the node is in a swarm and lacks it. Never rejects: overlay networks then use their own uplinks. */
  async ensureGateway(): Promise<void> {
    const { createGateway, locals, log } = this.#options;
    const { networks } = this.#assignment;
    if (!this.isInSwarm || locals().some(({ name }) => name === gatewayNetworkName)) return;
    try {
      await createGateway?.(networks.map(({ subnet }) => subnet));
      this.#gatewayProblem = null;
    } catch (error) {
      const problem = errorMessage(error);
      if (problem !== this.#gatewayProblem)
        log.warn({ error: problem }, "creating docker_gwbridge failed");
      this.#gatewayProblem = problem;
    }
  }

  /** Applies a change of the node's own networks. Returns why the bridge of this network could not be created, or null. */
  async applyLocal(networkId: string): Promise<string | null> {
    if (!this.#started) return null;
    const outcome = await this.#nextPass();
    // A core that does not answer creates the bridge when it is back.
    if (outcome.all !== null) return null;
    const bridge = [...outcome.want.bridges.values()].find((one) => one.networkId === networkId);
    return outcome.failures.bridges.get(bridge?.device ?? "") ?? null;
  }

  /** From now on the kernel is made to be as wanted: all that runs must be known. */
  start(): void {
    this.#started = true;
    this.#forget = this.#options.native.onConnected(() => {
      this.#have = null;
      this.#resolver.forget();
      this.kick();
    });
    this.#reconcileLater();
  }

  stop(): void {
    this.#started = false;
    this.#forget();
    this.#cancelRetry();
    this.#cancelReconcile();
  }

  assign(assignment: NetworkAssignment, onApplied: (revision: number) => void): void {
    this.#assignment = assignment;
    this.#onApplied = onApplied;
    // Told again even for the same revision: a manager of a new session has not heard it.
    this.#applied = -1;
    this.kick();
    for (const listener of [...this.#assignedListeners]) listener();
  }

  /** Told of each new assignment. The returned function ends it. */
  onAssigned(listener: () => void): () => void {
    this.#assignedListeners.add(listener);
    return () => this.#assignedListeners.delete(listener);
  }

  /** Resolves when a pass that knows the user has made what it needs; ports are looked at by who asked for them. Rejects with the reason that keeps it waiting. */
  async applyFor(userId: string): Promise<NetworkFailures> {
    const outcome = await this.#nextPass();
    const containerId = this.#options.users.get(userId)?.containerId ?? "";
    const rejection = outcome.all === null ? outcome.failures.rejected.get(containerId) : undefined;
    if (rejection !== undefined) throw failure("internal", rejection);
    const why = outcome.all ?? this.#why(userId, outcome.want, outcome.failures);
    if (why !== null) throw failure("unavailable", why);
    return outcome.all === null ? outcome.failures : noFailures;
  }

  /** How the kernel differs from what was last in force, of one network or of all. It is put right at once. */
  async findDrift(
    networkId: string | null,
  ): Promise<Pick<NetworkCheckReply, "missing" | "stale" | "problem">> {
    if (!this.#started) return { missing: 0, stale: 0, problem: "the node is still starting" };
    const first = await this.#compareAnew(networkId);
    if (first.ops.length === 0) return { missing: 0, stale: 0, problem: first.problem };
    // Tasks that come and go change the kernel while it is read: only what differs still is wrong.
    await sleep(this.#options.clock, driftConfirmMs);
    const second = await this.#compareAnew(networkId);
    const seen = new Set(first.ops.map((op) => JSON.stringify(op)));
    const ops = second.ops.filter((op) => seen.has(JSON.stringify(op)));
    const stale = ops.filter(({ op }) => op.endsWith("-remove")).length;
    if (ops.length > 0) {
      this.#have = null;
      this.kick();
    }
    return { missing: ops.length - stale, stale, problem: second.problem };
  }

  /** The operations that the kernel's real state lacks, of one network or of all. */
  async #compareAnew(
    networkId: string | null,
  ): Promise<{ readonly ops: readonly NetworkOp[]; readonly problem: string | null }> {
    // Earlier wishes are carried out first, so that they do not count as missing.
    const outcome = await this.#nextPass();
    const want = this.#before;
    // A failure is told by its reason, not counted.
    const problem = outcome.all ?? (this.#told || null);
    if (problem !== null || want === null) return { ops: [], problem };
    const isAsked = (op: NetworkOp): boolean =>
      networkId === null ||
      ("sandbox" in op && want.sandboxes.get(op.sandbox ?? "")?.networkId === networkId);
    const have = await this.#options.native.call("network-dump", {});
    return { ops: diffNetworks(have, want, want).filter(isAsked), problem };
  }

  /** The outcome of the next pass that begins. */
  async #nextPass(): Promise<Outcome> {
    return await new Promise<Outcome>((resolve) => {
      this.#waiters.push({ pass: this.#pass + 1, resolve });
      this.kick();
    });
  }

  #reconcileLater(): void {
    const { clock } = this.#options;
    this.#cancelReconcile = clock.wakeAt(after(clock.now(), networkReconcileMs), () => {
      this.#have = null;
      this.kick();
      this.#reconcileLater();
    });
  }

  /** Reads the kernel's state again, because another program has changed it. */
  reread(): void {
    this.#rereads = true;
    this.kick();
  }

  /** Looks soon whether all is as wanted. */
  kick(): void {
    this.#wanted = true;
    if (this.#running || !this.#started) return;
    this.#running = true;
    // One turn later, so that a burst of changes is one pass.
    queueMicrotask(() => {
      this.#passes().catch((error: unknown) => {
        queueMicrotask(() => {
          throw error;
        });
      });
    });
  }

  async #passes(): Promise<void> {
    try {
      while (this.#wanted && this.#started) {
        this.#wanted = false;
        await this.#onePass();
      }
    } finally {
      this.#running = false;
    }
  }

  async #onePass(): Promise<void> {
    const pass = ++this.#pass;
    const assignment = this.#assignment;
    if (!this.#options.native.connected) {
      // Its return starts a pass of its own; waiters get this result meanwhile.
      return this.#answer(pass, { all: "the native core does not answer" });
    }
    this.#cancelRetry();
    try {
      await this.ensureGateway();
      if (this.#rereads) this.#have = null;
      this.#rereads = false;
      const have = this.#have ?? (await this.#options.native.call("network-dump", {}));
      const users = this.#options.users.all();
      const locals = this.#options.locals();
      const want = planNetworks({ ...assignment, locals, users, existing: have });
      this.#planned = want;
      const { firewall } = this.#options;
      if (forwardsIpv6(want)) await firewall?.requireIpv6();
      const kernel = await this.#applyNetworks(have, want);
      await firewall?.allow(hostInterfacesOf(want));
      const used = [...want.bridges.values()].filter(({ ports }) => ports.length > 0);
      const names = await this.#resolver.apply({
        assignment,
        locals,
        networkIds: new Set([...want.sandboxes.values(), ...used].map((item) => item.networkId)),
        users,
        nameservers: await this.#options.upstreams(),
      });
      const failures = { ...kernel, names, refused: want.refused };
      this.#answer(pass, { all: null, want, failures });
      const missing = blockingReasons(failures);
      if (missing.length === 0) this.#tellApplied(assignment.revision);
      if (missing.length > 0) return this.#retryLater(missing);
      this.#retryMs = retryMsMin;
      const others = [failures.taken, failures.macvlans, failures.bridges].flatMap((one) => [
        ...one.values(),
      ]);
      if (others.length > 0) this.#retryLater(others, portInUseRetryMs);
      else this.#told = "";
    } catch (error) {
      this.#have = null;
      this.#answer(pass, { all: errorMessage(error) });
      this.#retryLater([errorMessage(error)]);
    }
  }

  async #applyNetworks(
    have: KernelState,
    want: NetworkState,
  ): Promise<ReturnType<typeof classifyFailures>> {
    const { native } = this.#options;
    const ops = diffNetworks(have, want, this.#before);
    this.#have = null;
    const failed: Parameters<typeof classifyFailures>[0][number][] = [];
    for (let at = 0; at < ops.length; at += networkOpsMax) {
      const part = ops.slice(at, at + networkOpsMax);
      const answer = await native.call("network", { ops: part });
      for (const [index, item] of answer.failures.entries()) {
        const op = part[index];
        if (item !== null && op !== undefined) failed.push({ op, failure: item });
      }
    }
    if (failed.length === 0) {
      this.#before = want;
      // Sandboxes of somebody else stay in what we have; ours are told by what is wanted.
      const foreign = have.sandboxes.filter((item) => !item.sandbox.startsWith(sandboxPrefix));
      const { sandboxes, bridges, ports, encryption } = asDumped(want);
      this.#have = {
        sandboxes: [...foreign, ...sandboxes],
        bridges,
        ports,
        // Without secrets the kernel's stayed as they were.
        encryption: want.encryption === null ? undefined : (encryption ?? have.encryption),
      };
    }
    return classifyFailures(failed);
  }

  #answer(pass: number, outcome: Outcome): void {
    const due = this.#waiters.filter((waiter) => waiter.pass <= pass);
    this.#waiters = this.#waiters.filter((waiter) => waiter.pass > pass);
    for (const waiter of due) waiter.resolve(outcome);
  }

  /** Why the user cannot go on; null when all that it needs is there. */
  #why(userId: string, want: NetworkState, failures: NetworkFailures): string | null {
    const user = this.#options.users.get(userId);
    if (user === null) return "it was released";
    for (const { networkId } of user.attachments) {
      const why = this.#networkProblem(networkId, want, failures);
      if (why !== null) return why;
    }
    const { containerId } = user;
    if (containerId === null) return null;
    const { endpoints, macvlans, names } = failures;
    const told = [endpoints, macvlans, names].map((reasons) => reasons.get(containerId));
    return told.find((why) => why !== undefined) ?? null;
  }

  #networkProblem(id: string, want: NetworkState, failures: NetworkFailures): string | null {
    const name =
      this.#assignment.networks.find((network) => network.id === id)?.spec.name ??
      this.#options.locals().find((network) => network.id === id)?.name;
    if (name === undefined) return `network ${id} is not known here yet`;
    const bridge = [...want.bridges.values()].find(({ networkId }) => networkId === id);
    if (bridge !== undefined) {
      const failed = failures.bridges.get(bridge.device) ?? failures.names.get(id);
      return failed === undefined ? null : `network ${name}: ${failed}`;
    }
    const wanted = [...want.sandboxes.values()].find(({ networkId }) => networkId === id);
    if (wanted === undefined) return `network ${name}: this node has no address on it yet`;
    const failed =
      failures.sandboxes.get(wanted.sandbox) ??
      (wanted.vxlan?.encrypted ? failures.encryption.values().next().value : undefined) ??
      failures.names.get(id);
    return failed === undefined ? null : `network ${name}: ${failed}`;
  }

  #tellApplied(revision: number): void {
    if (revision === this.#applied) return;
    this.#applied = revision;
    this.#onApplied(revision);
  }

  #retryLater(reasons: readonly string[], afterMs: number = this.#retryMs): void {
    const { clock, log } = this.#options;
    const why = reasons.join("; ");
    // Told once, however long it lasts.
    if (why !== this.#told) log.warn({ error: why }, "networks are not as wanted yet");
    this.#told = why;
    this.#cancelRetry = clock.wakeAt(after(clock.now(), afterMs), () => this.kick());
    this.#retryMs = Math.min(this.#retryMs * 2, retryMsMax);
  }
}
