/** Joins managed volumes to a node's agent. */

import { writtenVolumeNames } from "../../../model/volume-writers.ts";
import type { AssignedTask, FeatureToAgent } from "../../../wire/session.ts";
import type { HolderAssignment } from "../../../wire/volumes.ts";
import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import { VolumeReconciler } from "./reconciler.ts";
import type { VolumeHost } from "./volume-host.ts";

export class VolumesPart implements AgentPart {
  readonly reconciler: VolumeReconciler;
  readonly #host: VolumeHost;
  readonly #retryTasks: () => void;

  constructor(host: VolumeHost, { clock, log, send, retryTasks }: AgentContext) {
    this.#host = host;
    this.#retryTasks = () => retryTasks(hasVolumes);
    this.reconciler = new VolumeReconciler({
      host,
      clock,
      log,
      send: (report) => send({ kind: "volume-report", report }),
      onReady: this.#retryTasks,
    });
  }

  taskAdopted(taskId: string): void {
    this.reconciler.noteStarted(taskId);
  }

  stop(): Promise<void> {
    return this.reconciler.stop();
  }

  leave(): Promise<void> {
    return this.reconciler.leave();
  }

  sessionOpened(): void {
    this.reconciler.sessionStarted();
  }

  receive(message: FeatureToAgent): void {
    if (message.kind === "volumes") this.reconciler.assign(message.volumes);
  }

  async checkTask(task: AssignedTask): Promise<void> {
    if (hasVolumes(task)) await this.reconciler.checkTask(task);
  }

  hurriesStop(task: AssignedTask): boolean {
    return this.reconciler.isMoving(task);
  }

  /** A task that started before its volume was managed has no binding, so the disk is read too. */
  async mustRunOnce(task: AssignedTask): Promise<boolean> {
    for (const name of writtenVolumeNames(task)) {
      if (task.volumes?.some((binding) => binding.name === name)) return true;
      if ((await this.#host.probe(name)).copyId !== undefined) return true;
    }
    return false;
  }

  taskEnded(task: AssignedTask): void {
    if (hasVolumes(task)) this.#retryTasks();
  }
}

/** Returns the node's assignment for a volume, if the node holds its current copy. */
export function findHolder(
  parts: readonly AgentPart[],
  name: string,
): HolderAssignment | undefined {
  return parts.find((part) => part instanceof VolumesPart)?.reconciler.holder(name);
}

function hasVolumes({ volumes }: AssignedTask): boolean {
  return volumes !== undefined;
}

/** Returns the images that the node keeps for its standby copies. */
export function listStandbyImages(parts: readonly AgentPart[]): readonly string[] {
  return parts.find((part) => part instanceof VolumesPart)?.reconciler.images.list() ?? [];
}
