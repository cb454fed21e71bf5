/** Mutants in the rules for exclusive services. The `exclusive` scenario must catch each one. */
import type { Mutant } from "./mutants.ts";

const pitfall = "two tasks of an exclusive service's slot never run at the same time";

/**
 * Matches an overlap, and the violations that precede most overlaps: a manager records the end of a
 * task whose process is still running.
 */
export const exclusiveViolation: RegExp =
  /exclusive tasks of \S+ overlap|but its process runs|healthy task \S+ is stopped/;

export const exclusiveMutants: readonly Mutant[] = [
  {
    name: "placed-while-node-is-down",
    pitfall,
    what: "a replacement is placed although the task on a silent node may still run",
    file: "src/manager/placement/exclusive-hold.ts",
    find: "id !== task.id && !isTerminal(status.state)",
    replace:
      'id !== task.id && !isTerminal(status.state) && view.table("tasks").get(id).suspension == null',
  },
  {
    name: "deadline-is-not-set",
    pitfall,
    what: "the container's monitor never receives a deadline",
    file: "src/worker/leases.ts",
    find: "if (leaseMs === null) return;",
    replace: "return;",
  },
  {
    name: "removed-service-is-ignored",
    pitfall,
    what: "a service that is created again does not wait for the tasks of the removed one",
    file: "src/store/indexes.ts",
    find: "const name = task.serviceName.toLowerCase();",
    replace: "const name = task.serviceId;",
  },
  {
    name: "lease-counts-from-the-grant",
    pitfall,
    what: "a lease counts from the arrival of the grant instead of from the request",
    file: "src/worker/leases.ts",
    find: "sentAtMs + leaseMs",
    replace: "(await this.#enforcer().now()) + leaseMs",
  },
  {
    name: "grant-without-a-majority",
    pitfall,
    what: "a leader that may have been deposed grants leases",
    file: "src/manager/manager.ts",
    find: "await raft.linearize();",
    replace: "",
  },
  {
    name: "equal-clock-rates",
    pitfall,
    what: "the leader assumes that the node's clock runs as fast as its own",
    file: "src/manager/dispatcher/leases.ts",
    find: "const clockRateMargin = 1.1;",
    replace: "const clockRateMargin = 1;",
  },
  {
    name: "new-leader-does-not-wait",
    pitfall,
    what: "a new leader counts a lease from the task's last write instead of from its election",
    file: "src/manager/dispatcher/leases.ts",
    find: "this.#renewedAt.get(task.id) ?? now;",
    replace: "this.#renewedAt.get(task.id) ?? task.meta.updatedAt;",
  },
  {
    name: "start-without-permission",
    pitfall,
    what: "a node starts a task from its own database without the leader's permission",
    file: "src/worker/task-runner.ts",
    find: "const setDeadline = isExclusive(this.#task.serviceLabels)",
    replace: "const setDeadline = false",
  },
];
