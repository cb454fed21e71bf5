/**
 * Checks that no process of an exclusive service starts while another process of its slot is
 * running. It looks at the simulated machines, and uses the rows only to identify the tasks.
 */
import type { Cluster } from "../cluster.ts";

export class ExclusiveChecker {
  readonly #cluster: Cluster;
  /** The most recently started task of each slot, by service name and slot number. */
  readonly #latest = new Map<string, string>();
  /** The number of tasks that were stopped because their lease expired. */
  expiredLeases = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    for (const { executor, host } of cluster.machines) {
      executor.onStart = (taskId) => this.#checkStart(taskId, host);
      executor.onLeaseExpired = () => {
        this.expiredLeases += 1;
      };
    }
  }

  #checkStart(taskId: string, host: string): void {
    const { rows, world } = this.#cluster;
    const task = rows.tasks.get(taskId);
    if (task === undefined) {
      world.fail(`task ${taskId} starts on ${host} after its row was deleted`);
      return;
    }
    if (task.serviceLabels["shoal.exclusive"] === undefined) return;
    const slot = `${task.serviceName}.${task.slot}`;
    const previous = this.#latest.get(slot);
    const otherHost = previous === undefined ? null : rows.findRunningHost(previous);
    if (otherHost !== null) {
      world.fail(
        `exclusive tasks of ${slot} overlap: ${taskId} starts on ${host} while ${previous} runs on ${otherHost}`,
      );
    }
    this.#latest.set(slot, taskId);
  }
}
