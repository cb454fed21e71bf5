/**
 * A scripted agent that speaks the session protocol without a socket. It stores no assignments, so
 * that the process's memory is the manager's.
 */
import { createHash } from "node:crypto";
import { systemClock } from "../../src/io/host/system-clock.ts";
import type { Manager } from "../../src/manager/manager.ts";
import { testDescription } from "../../src/manager/testing/rows.ts";
import { currentLevel } from "../../src/model/feature-level.ts";
import type { TaskStatus } from "../../src/model/task.ts";
import { isTerminal, type TaskState } from "../../src/model/task-state.ts";
import { decode, encode } from "../../src/wire/codec.ts";
import {
  type AssignedTask,
  sessionVersion,
  type ToAgent,
  type ToManager,
} from "../../src/wire/session.ts";

/** The totals of all agents. */
export const traffic = { sentBytes: 0, registrations: 0 };

export class ScriptedAgent {
  readonly nodeId: string;
  readonly address: string;
  clusterAddress: string;
  #deliver: ((message: ToManager) => void) | null = null;
  #heartbeatMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(nodeId: string, number: number) {
    this.nodeId = nodeId;
    this.address = `198.18.${number >> 8}.${number & 255}`;
    this.clusterAddress = `${this.address}:2377`;
  }

  connect(manager: Manager): void {
    const { nodeId, address } = this;
    manager.dispatcher()?.accept(
      {
        send: (message) => this.#receive(message, manager),
        onMessage: (deliver) => {
          this.#deliver = deliver;
        },
        onClose: () => {},
        close: () => this.losePower(),
      },
      { nodeId, role: "worker", address },
    );
    // The hello is delivered at once, so that a pause of the process cannot make it time out.
    this.#deliver?.({
      kind: "hello",
      version: sessionVersion,
      nodeId,
      description: testDescription({
        hostname: `agent-${address}`,
        dataPathAddress: address,
        featureLevel: currentLevel,
      }),
      clusterAddress: this.clusterAddress,
      statuses: [],
    });
  }

  losePower(): void {
    clearInterval(this.#timer);
    this.#deliver = null;
  }

  report(taskIds: readonly string[], state: TaskState): void {
    if (taskIds.length === 0) return;
    const updates = taskIds.map((taskId) => ({ taskId, status: buildStatus(taskId, state) }));
    this.#send({ kind: "status", updates });
  }

  #receive(message: ToAgent, manager: Manager): void {
    traffic.sentBytes += encode(message).length;
    if (message.kind === "registered") traffic.registrations += 1;
    if (message.kind === "welcome") this.#heartbeatMs = message.heartbeatMs;
    if (message.kind === "welcome" || message.kind === "pace") {
      const intervalMs = this.#heartbeatMs * (message.kind === "pace" ? message.slowdown : 1);
      const beat = () => this.#send({ kind: "heartbeat", sequence: 0, wallClockMs: Date.now() });
      clearInterval(this.#timer);
      this.#timer = setInterval(beat, intervalMs);
      beat();
    }
    if (message.kind !== "assign-all" && message.kind !== "assign-diff") return;
    this.#advance(message.kind === "assign-all" ? message.set.tasks : message.put.tasks, manager);
    this.#send({ kind: "applied", revision: message.revision });
  }

  /** Reports the states that a real agent reports for a task that starts or stops at once. */
  #advance(tasks: readonly AssignedTask[], { store }: Manager): void {
    const rows = store.view().table("tasks");
    const select = (isWanted: (desired: TaskState) => boolean): string[] =>
      tasks
        .filter(({ id, desired }) => isWanted(desired) && rows.get(id)?.status.state !== desired)
        .map(({ id }) => id);
    const starting = select((desired) => desired === "running");
    this.report(starting, "starting");
    if (starting.length > 0) setTimeout(() => this.report(starting, "running"), 100);
    this.report(
      select((desired) => desired === "ready"),
      "ready",
    );
    this.report(select(isTerminal), "shutdown");
  }

  /** A message is decoded, so that it shares no string with the manager's rows. */
  #send(message: ToManager): void {
    const [deliver, bytes] = [this.#deliver, encode(message)];
    setImmediate(() => {
      if (deliver === this.#deliver) deliver?.(decode(bytes, "a message") as ToManager);
    });
  }
}

export function buildStatus(taskId: string, state: TaskState): TaskStatus {
  return {
    state,
    message: state === "running" ? "started" : state,
    error: state === "failed" ? "task: non-zero exit (1)" : null,
    exitCode: state === "failed" ? 1 : null,
    containerId: createHash("sha256").update(taskId).digest("hex"),
    pid: 4_321,
    at: systemClock.now(),
    appliedAt: null,
  };
}
