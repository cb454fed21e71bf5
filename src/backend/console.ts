/** The backend contract for commands and connections inside the tasks of a service. */
import type { Duplex } from "node:stream";
import type { CreatedRunJson, ReadyTaskJson, RunJson } from "../features/console/model/json.ts";
import type { TerminalSize } from "./containers.ts";

export interface RunRequest {
  /** If empty, the service's arguments apply, unless there is an entrypoint. */
  readonly args: readonly string[];
  /** Null keeps the service's entrypoint, and an empty string removes it. */
  readonly entrypoint: string | null;
  /** Variables that add to or replace those of the service. */
  readonly env: readonly string[];
  /** If empty, the service's setting applies. */
  readonly user: string;
  /** If empty, the service's setting applies. */
  readonly workingDir: string;
  readonly terminal: boolean;
  readonly size: TerminalSize | null;
  readonly stdin: boolean;
  /** A detached task starts without a client, and has no deadline. */
  readonly isDetached: boolean;
}

export interface ConsoleBackend {
  /** `slot` is what follows the service's name in `SERVICE.SLOT` or in a task's name, or null. */
  findReadyTask(service: string, slot: string | null): Promise<ReadyTaskJson>;
  createRun(service: string, request: RunRequest): Promise<CreatedRunJson>;
  getRun(task: string): Promise<RunJson>;
  /** Postpones the deadline of a task whose client is still there. */
  renewRun(task: string): Promise<void>;
  /** Stops the task if it runs, and removes it. */
  removeRun(task: string): Promise<void>;
}

export interface PortForwarder {
  /** Connects to a TCP port of a task's container on this node. The stream can be half-closed. */
  connect(container: string, port: number): Promise<Duplex>;
}
