/** Applies network policy to the kernel. A node that no policy affects sends nothing to the core. */

import type { NativeCore } from "../../wire/native-core.ts";
import type { PolicyOp } from "../../wire/native-policy.ts";
import type { NetworkState } from "../plan/plan.ts";
import { type PolicyInput, planPolicy } from "../plan/policy.ts";

/** The key of the tunnel guard. The key of any other filter is its container ID or its sandbox. */
const tunnelGuardKey = "tunnel guard";

export class PolicyReconciler {
  readonly #native: NativeCore;
  /** The filters that the kernel may have. Each has its operation as JSON, or null if unknown. */
  readonly #applied = new Map<string, string | null>();
  /** True if the kernel may have filters that an earlier daemon created. */
  #hasUnknownFilters = false;

  #failures: ReadonlyMap<string, string> = new Map();

  constructor(native: NativeCore) {
    this.#native = native;
  }

  /**
   * Makes the next pass apply all filters again. `hasPolicy` is true if the kernel has the tunnel
   * guard, which is added before all other filters and removed after them.
   */
  invalidate(hasPolicy: boolean): void {
    if (hasPolicy && this.#applied.size === 0) this.#hasUnknownFilters = true;
    for (const key of this.#applied.keys()) this.#applied.set(key, null);
  }

  /** A warning for `docker info` while the kernel's filters differ from the policy. */
  get warnings(): readonly string[] {
    const [reason] = this.#failures.values();
    return reason === undefined ? [] : [`WARNING: network policy is not fully applied: ${reason}`];
  }

  /** Applies the changed filters. Returns the errors by container ID or sandbox. */
  async apply(input: PolicyInput, state: NetworkState): Promise<ReadonlyMap<string, string>> {
    const desired = new Map(planPolicy(input, state).map((op) => [getKey(op), op]));
    const failures = new Map<string, string>();
    this.#failures = failures;
    if (desired.size === 0 && this.#applied.size === 0 && !this.#hasUnknownFilters) return failures;
    const removals = new Map(listRemovals(input, state).map((op) => [getKey(op), op]));
    if (this.#hasUnknownFilters) for (const key of removals.keys()) this.#applied.set(key, null);
    this.#hasUnknownFilters = false;
    // A filter is destroyed with its container or sandbox.
    for (const key of this.#applied.keys()) if (!removals.has(key)) this.#applied.delete(key);

    for (const [key, op] of desired) {
      const json = JSON.stringify(op);
      if (this.#applied.get(key) === json) continue;
      if (await this.#send(op, failures)) this.#applied.set(key, json);
    }
    for (const [key, op] of removals) {
      if (desired.has(key) || !this.#applied.has(key)) continue;
      if (key === tunnelGuardKey && failures.size > 0) continue;
      if (await this.#send(op, failures)) this.#applied.delete(key);
    }
    return failures;
  }

  /** Sends each operation in its own request, because a long policy makes it large. */
  async #send(op: PolicyOp, failures: Map<string, string>): Promise<boolean> {
    const key = getKey(op);
    this.#applied.set(key, null);
    const [failure = null] = (await this.#native.call("network", { ops: [op] })).failures;
    if (failure !== null) failures.set(key, `${failure.doing}: ${failure.message}`);
    return failure === null;
  }
}

/**
 * Returns the operations that remove every filter that the node could have. A task that is no
 * longer assigned keeps its filter while it stops.
 */
function listRemovals(
  { tasks, users }: PolicyInput,
  { sandboxes }: NetworkState,
): readonly PolicyOp[] {
  const assignedIds = new Set(tasks?.map(({ id }) => id));
  return [
    ...users.flatMap(({ id, containerId, attachments }): PolicyOp[] =>
      containerId === null || attachments.length === 0 || !assignedIds.has(id)
        ? []
        : [{ op: "policy-put", containerId, interfaces: [] }],
    ),
    ...[...sandboxes.keys()].map(
      (sandbox): PolicyOp => ({ op: "source-guard-put", sandbox, ports: null }),
    ),
    { op: "tunnel-guard-put", port: null },
  ];
}

function getKey(op: PolicyOp): string {
  if (op.op === "tunnel-guard-put") return tunnelGuardKey;
  return op.op === "policy-put" ? op.containerId : op.sandbox;
}
