/** The nodes of a rehearsal. Every task that they get starts, and stops when it is told to. */
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { currentTraffic, readCanaryPolicy } from "../../model/canary.ts";
import { parseDependencies } from "../../model/depends-on.ts";
import { isBlocked, waitsForBlockedNode } from "../../model/node-conditions.ts";
import type { Service } from "../../model/service.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isBefore, isTerminal, type TaskState } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, Store } from "../../store/types.ts";
import { hasLease, markStopped, mayBeRunning } from "../common/exclusive.ts";
import { expiryWaitMs } from "../dispatcher/leases.ts";
import type { SimulatedLoop } from "./simulated-loop.ts";

export const defaultStartMs = 1_000;
const prepareMs = 100;
const stopMs = 500;
const jobRunMs = 3_000;

export interface NodeOptions {
  /** These nodes stop responding now, and are declared down after `detectionMs`. */
  readonly loss?: { readonly nodeIds: ReadonlySet<string>; readonly detectionMs: number };
  /** Returns how long a task of the service takes to start. */
  readonly startMs?: (serviceId: string) => number;
}

export class IdealNodes {
  readonly #store: Store;
  readonly #loop: SimulatedLoop;
  readonly #options: NodeOptions;

  constructor(store: Store, loop: SimulatedLoop, options: NodeOptions) {
    this.#store = store;
    this.#loop = loop;
    this.#options = options;
    store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table === "services" && change.after !== null) this.#serveRequests(change.after);
        if (change.table !== "tasks" || change.after === null) continue;
        const { before, after: task } = change;
        const hasStarted = before?.status.state !== task.status.state;
        if (hasStarted || before.desired !== task.desired) this.#handle(task, hasStarted);
      }
    });
  }

  /**
   * Continues the tasks that are starting or stopping. Nothing tells when a running job will end,
   * but a migration must end before anything that follows it can be predicted.
   */
  *start(): Steps {
    yield* eachInSteps(this.#store.view().table("tasks").all(), (task) => {
      this.#handle(task, task.migration !== undefined || task.oneOff?.kind === "step");
      if (hasLease(task) && !this.responds(task.nodeId)) this.#expireLease(task);
    });
    for (const service of this.#store.view().table("services").by("routed", "yes"))
      this.#serveRequests(service);
    const { nodeIds = [], detectionMs = 0 } = this.#options.loss ?? {};
    for (const id of nodeIds) {
      this.#loop.reportAfter(detectionMs, () => {
        const node = this.#store.view().table("nodes").get(id);
        if (node === undefined || node.state === "down") return null;
        const silence = { elapsedMs: 0, isMassOutage: false };
        return [updateRow("nodes", node, { state: "down", silence })];
      });
    }
  }

  responds(nodeId: string | null): boolean {
    const node = this.#store
      .view()
      .table("nodes")
      .get(nodeId ?? "");
    if (node === undefined || node.state === "down") return false;
    return this.#options.loss?.nodeIds.has(node.id) !== true;
  }

  #handle(task: Task, isNewState: boolean): void {
    const { state } = task.status;
    if (!mayBeRunning(task) || isSuspended(task) || !this.responds(task.nodeId)) return;
    if (isTerminal(task.desired)) this.#report(task, stopMs, "shutdown");
    else if (state === "running") {
      if (isNewState && this.#exits(task)) this.#report(task, jobRunMs, "complete");
    } else if (this.#canStart(task)) {
      const startMs = this.#options.startMs?.(task.serviceId) ?? defaultStartMs;
      if (task.desired !== "ready") this.#report(task, startMs, "running");
      else if (isBefore(state, "ready")) this.#report(task, prepareMs, "ready");
    }
  }

  /** Canaries with a route get the requests that their promotion needs, and fail none. */
  #serveRequests({ id, spec, canary }: Service): void {
    if (canary?.phase !== "holding" || !readCanaryPolicy(spec)?.requestsMin) return;
    this.#loop.reportAfter(prepareMs, () => {
      const service = this.#store.view().table("services").get(id);
      const served = service && readCanaryPolicy(service.spec)?.requestsMin;
      if (service?.canary == null || !served || (currentTraffic(service)?.served ?? 0) >= served)
        return null;
      const traffic = {
        specVersion: service.specVersion,
        served,
        verdict: "good",
        comparison: "",
      } as const;
      return [updateRow("services", service, { canary: { ...service.canary, traffic } })];
    });
  }

  #canStart(task: Task): boolean {
    const node = this.#store
      .view()
      .table("nodes")
      .get(task.nodeId ?? "");
    return !isBlocked(node) && !waitsForBlockedNode(task);
  }

  /** A job exits, and so does a service that others expect to complete. */
  #exits({ jobIteration, serviceName, spec }: Task): boolean {
    if (jobIteration !== undefined) return true;
    if ((spec.restart?.condition ?? "any") === "any") return false;
    const name = serviceName.toLowerCase();
    return [...this.#store.view().table("services").by("dependency", name)].some((dependent) =>
      parseDependencies(dependent.spec.labels).some(
        ({ condition, serviceNames }) => condition === "completed" && serviceNames.includes(name),
      ),
    );
  }

  #report({ id }: Task, delayMs: number, state: TaskState): void {
    this.#loop.reportAfter(delayMs, (): ActionGroup | null => {
      const task = this.#store.view().table("tasks").get(id);
      if (task === undefined || !mayBeRunning(task)) return null;
      const isOutdated = isTerminal(task.desired) !== (state === "shutdown");
      if (isOutdated || !isBefore(task.status.state, state)) return null;
      const at = this.#loop.now();
      const status = { ...task.status, state, message: state, error: null, at, appliedAt: at };
      return [updateRow("tasks", task, { status, ...(state === "running" && { runningAt: at }) })];
    });
  }

  #expireLease(leased: Task): void {
    this.#loop.reportAfter(expiryWaitMs(leased), () => {
      const task = this.#store.view().table("tasks").get(leased.id);
      if (task === undefined || !mayBeRunning(task)) return null;
      return [markStopped(task, "lease expired", this.#loop.now())];
    });
  }
}
