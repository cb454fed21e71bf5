/** The nodes' work on managed volumes in a rehearsal. Every creation, copy and switch succeeds. */

import type { RehearsalContext } from "../../../manager/hooks.ts";
import type { Action, Store, View } from "../../../store/types.ts";
import type { AssignmentReport, VolumeAssignment, VolumeProbe } from "../../../wire/volumes.ts";
import { involvedNodeIds, type ManagedVolume } from "../model/managed-volume.ts";
import { ownAssignments } from "./assignments.ts";
import { storeLocation } from "./locate.ts";
import { findListedCopies } from "./node-lists.ts";
import { storeReport } from "./reports.ts";

const stepMs = 100;
const copyMs = 1_500;

export class IdealVolumes {
  readonly #store: Store;
  readonly #loop: RehearsalContext["loop"];
  readonly #responds: (nodeId: string) => boolean;
  /** The volumes for which a report is due. */
  readonly #scheduled = new Set<string>();

  constructor({ store, loop, responds }: RehearsalContext) {
    this.#store = store;
    this.#loop = loop;
    this.#responds = responds;
    store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table === "volumes" && change.after !== null) this.#handle(change.after);
      }
    });
  }

  start(): void {
    for (const volume of this.#store.view().table("volumes").all()) this.#handle(volume);
  }

  #handle({ id, transfer }: ManagedVolume): void {
    if (this.#scheduled.has(id)) return;
    this.#scheduled.add(id);
    this.#loop.reportAfter(transfer?.isPhaseDone === false ? copyMs : stepMs, () => {
      this.#scheduled.delete(id);
      const view = this.#store.view();
      const volume = view.table("volumes").get(id);
      const action = volume === undefined ? null : this.#nextReport(volume, view);
      return action && [action];
    });
  }

  #nextReport(volume: ManagedVolume, view: View): Action | null {
    if (volume.state === "locating") return storeLocation(volume, this.#probe(volume, view), view);
    for (const nodeId of involvedNodeIds(volume).filter(this.#responds)) {
      for (const assignment of ownAssignments(volume, nodeId, view)) {
        const report = complete(assignment, volume);
        const action = report && storeReport(report, nodeId, view, this.#loop.now());
        if (action !== null) return action;
      }
    }
    return null;
  }

  /** A node has the volume's data if its row or the node's list of volumes says so. */
  #probe({ name, nodeId, copyId }: ManagedVolume, view: View): ReadonlyMap<string, VolumeProbe> {
    const listed = new Set(findListedCopies(view, name).map((copy) => copy.nodeId));
    const probes = new Map<string, VolumeProbe>();
    for (const { id } of view.table("nodes").all()) {
      if (!this.#responds(id)) continue;
      const result = listed.has(id) ? "data" : "none";
      probes.set(id, id === nodeId ? { result: "data", copyId } : { result });
    }
    return probes;
  }
}

/** A copy that has a problem keeps it. Standby runs and backups do not affect where tasks run. */
function complete(job: VolumeAssignment, { problem }: ManagedVolume): AssignmentReport | null {
  const { volumeId } = job;
  if (job.role === "holder" && job.state !== "ready" && problem === null) {
    return { kind: "holder", volumeId, copyId: job.copyId, problem: null, sizeBytes: null };
  }
  if (job.role === "target") {
    const { transferId, isFinal } = job;
    return { kind: "target", volumeId, transferId, isFinal, error: null };
  }
  const isReleased = job.role === "old" && job.action !== "seal";
  return isReleased ? { kind: "set-aside", volumeId, copyId: job.copyId } : null;
}
