/**
 * The interface of the worker's database, which lets tasks keep running when no manager is
 * reachable. The LevelDB implementation is in worker/adapters/worker-db.ts.
 */
import type { Network } from "../model/network.ts";
import type { TaskStatus } from "../model/task.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../wire/session.ts";

export interface WorkerState {
  readonly revision: number;
  readonly dataPathPort: number;
  readonly tasks: readonly AssignedTask[];
  readonly statuses: readonly { readonly taskId: string; readonly status: TaskStatus }[];
  readonly networks: readonly Network[];
  readonly peers: readonly NetworkPeer[];
  readonly endpoints: readonly ServiceEndpoint[];
}
/**
 * A change to the node's assignments. A removed task stays in the database as long as its container
 * exists, until `forgetTask` is called.
 */
export interface AssignmentChange {
  readonly revision: number;
  readonly putTasks: readonly AssignedTask[];
  readonly putNetworks: readonly Network[];
  readonly removeNetworks: readonly string[];
  readonly putPeers: readonly NetworkPeer[];
  readonly removePeers: readonly string[];
  readonly putEndpoints: readonly ServiceEndpoint[];
  readonly removeEndpoints: readonly string[];
}
/**
 * Each call is atomic, and calls take effect in the order in which they were made. While the disk
 * cannot be written, calls succeed and their changes are saved later.
 */
export interface WorkerDb {
  load(): Promise<WorkerState>;
  saveAssignment(change: AssignmentChange): Promise<void>;
  saveDataPathPort(port: number): Promise<void>;
  /** Saves a task status. The write is durable if the status is terminal. */
  saveStatus(taskId: string, status: TaskStatus): Promise<void>;
  forgetTask(taskId: string): Promise<void>;
  close(): Promise<void>;
}
