/**
 * Checks that a task starts only on the newest generation of its managed volumes, and that this copy
 * has the writes of all earlier tasks. Only a promotion may lose writes.
 */

import { volumeNotice } from "../../src/features/volumes/control/status.ts";
import { listOldCopies } from "../../src/features/volumes/model/copies.ts";
import type { ManagedVolume } from "../../src/features/volumes/model/managed-volume.ts";
import { findVolume } from "../../src/manager/common/task-volumes.ts";
import { mountedVolumes } from "../../src/model/volume-declarations.ts";
import type { Change } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../machine.ts";
import type { Process } from "../world.ts";

interface VolumeHistory {
  row: ManagedVolume;
  /** The tasks whose writes the valid copy must have. Null after a promotion, until its first task. */
  writers: readonly string[] | null;
}

export class VolumeChecker {
  readonly #cluster: Cluster;
  readonly #histories = new Map<string, VolumeHistory>();
  /**
   * The daemons that were cut off when their copy was replaced by a promotion, by copy ID. They may
   * still start a task on it, but not after a restart.
   */
  readonly #uninformed = new Map<string, Process | null>();
  completedMoves = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.rows.onChange = (change) => this.#observe(change);
    for (const machine of cluster.machines) {
      const { executor } = machine;
      const { onStart } = executor;
      executor.onStart = (taskId) => {
        onStart(taskId);
        this.#checkStart(taskId, machine);
      };
    }
  }

  /** Returns a volume that has not settled after the faults have ended, or null. */
  findUnsettled(): string | null {
    const view = this.#cluster.leader()?.store.view();
    if (view === undefined) return "there is no leader";
    for (const name of this.#histories.keys()) {
      const volume = findVolume(view, name);
      if (volume === undefined || volume.nodeId === null) continue;
      if (
        volume.state === "ready" &&
        volume.transfer === null &&
        listOldCopies(volume).length === 0
      ) {
        continue;
      }
      return `volume ${name} is ${volume.state}: ${volumeNotice(volume, view)}`;
    }
    return null;
  }

  #observe({ table, before, after }: Change): void {
    if (table !== "volumes" || after === null) return;
    const history = this.#histories.get(after.name) ?? { row: after, writers: [] };
    this.#histories.set(after.name, history);
    history.row = after;
    if (before === null || before.copyId === after.copyId) return;
    // Going back from an activation must lose no write either.
    if (before.activation?.kind === "move" && before.activation.previous?.copyId === after.copyId)
      return;
    if (before.transfer?.kind === "move") {
      this.completedMoves += 1;
      return;
    }
    history.writers = null;
    const holder = this.#cluster.machines.find(({ nodeId }) => nodeId === before.nodeId);
    this.#uninformed.set(before.copyId, holder?.process ?? null);
  }

  #checkStart(taskId: string, machine: Machine): void {
    const { rows, world } = this.#cluster;
    const task = rows.tasks.get(taskId);
    for (const { name } of task === undefined ? [] : mountedVolumes(task.spec.container, task)) {
      const history = this.#histories.get(name);
      const copy = machine.volumeDisk.volumes.get(name);
      const fail = (text: string) => world.fail(`task ${taskId} on ${machine.host} ${text}`);
      if (history === undefined || copy === undefined) {
        fail(`starts on an empty directory instead of volume ${name}`);
      } else if (copy.copyId !== history.row.copyId) {
        const wasCutOff = task?.volumes?.some(
          ({ copyId }) => this.#uninformed.get(copyId) === machine.process,
        );
        if (wasCutOff !== true) fail(`starts on an old generation of volume ${name}`);
      } else {
        const isComplete = !copy.isTorn && copy.writers.join() === history.writers?.join();
        if (history.writers !== null && !isComplete) fail(`lacks writes to volume ${name}`);
        copy.isTorn = false;
        copy.writers = [...copy.writers, taskId];
        history.writers = copy.writers;
      }
    }
  }
}
