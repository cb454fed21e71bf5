/** Sends the nodes their volume assignments, and stores their reports. */

import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Service } from "../../../model/service.ts";
import { isVolumeName } from "../../../model/volume.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import type { VolumeProbe } from "../../../wire/volumes.ts";
import { isStandbyCopy } from "../model/copies.ts";
import { involvedNodeIds, isInDoubt } from "../model/managed-volume.ts";
import type { VolumeList } from "../model/node-volumes.ts";
import { volumeAssignments } from "./assignments.ts";
import { storeLocation } from "./locate.ts";
import { storeVolumeList } from "./node-lists.ts";
import { registerVolume } from "./register.ts";
import { storeReport } from "./reports.ts";

const reportKinds: readonly unknown[] = [
  "holder",
  "removed",
  "pause",
  "progress",
  "target",
  "standby",
  "images",
  "set-aside",
  "backup",
];

export class VolumeSessions implements SessionPart {
  readonly #options: SessionContext;
  /** The list that each session has received, as JSON. A session starts with an empty list. */
  readonly #sent = new WeakMap<NodeSession, string>();
  readonly #staleNodeIds = new Set<string>();
  /** The results for each volume that is being located, by volume ID and node ID. */
  readonly #probes = new Map<string, Map<string, VolumeProbe>>();
  /** The lists that could not be stored yet, because a manager runs an earlier release. */
  readonly #heldLists = new Map<string, VolumeList>();
  #cancelFlush: (() => void) | null = null;

  constructor(options: SessionContext) {
    this.#options = options;
  }

  sessionOpened(session: NodeSession): void {
    this.#send(session);
  }

  observe(change: Change): void {
    if (change.table === "nodes" && this.#probes.size > 0) {
      for (const volumeId of this.#probes.keys()) this.#finishProbe(volumeId);
    }
    if (change.table === "nodes" && change.before?.manager != null) {
      for (const [nodeId, list] of [...this.#heldLists]) this.#storeList(nodeId, list);
    }
    if (change.table === "services") this.#observeService(change.before, change.after);
    if (change.table === "imageCopies" && change.after?.isCurrent) this.#observeImage();
    if (change.table === "stackLifetimes") {
      const pending = new Set(change.after?.nodeIds);
      for (const id of change.before?.nodeIds ?? []) if (!pending.has(id)) this.#markStale(id);
    }
    if (change.table !== "volumes") return;
    const { before, after } = change;
    if (after?.state !== "locating") this.#probes.delete(before?.id ?? "");
    else if (this.#probes.has(after.id)) this.#finishProbe(after.id);
    if ((before !== null && isInDoubt(before)) !== (after !== null && isInDoubt(after))) {
      for (const nodeId of this.#options.sessions.keys()) this.#markStale(nodeId);
    }
    for (const volume of [before, after]) {
      for (const nodeId of volume === null ? [] : involvedNodeIds(volume)) this.#markStale(nodeId);
    }
  }

  receive(session: NodeSession, message: FeatureToManager): void {
    if (message.kind !== "volume-report") return;
    const { report } = message;
    if (typeof report !== "object" || report === null) return;
    const { store, writer, clock, random } = this.#options;
    const { nodeId } = session;
    if (report.kind === "sync") {
      if (!this.#sent.has(session)) this.#send(session, true);
    } else if (report.kind === "list") {
      this.#storeList(nodeId, report);
    } else if (report.kind === "created") {
      if (typeof report.name !== "string" || !isVolumeName(report.name)) return;
      const register = (view: View) => registerVolume(report, nodeId, view, random);
      writer.write(`volume/${report.name}/created`, register, () => {});
    } else if (store.view().table("volumes").get(String(report.volumeId)) === undefined) {
      return;
    } else if (report.kind === "probe") {
      this.#noteProbe(report.volumeId, nodeId, report);
    } else if (reportKinds.includes(report.kind)) {
      // A node can have several old copies, but any other report replaces the one before it.
      const copy = report.kind === "set-aside" ? String(report.copyId).slice(0, 25) : "";
      const key = `volume/${report.volumeId}/${nodeId}/${report.kind}/${copy}`;
      const write = (view: View) => storeReport(report, nodeId, view, clock.now());
      writer.write(key, write, () => {});
    }
  }

  stop(): void {
    this.#cancelFlush?.();
  }

  /** The holder of a volume knows whether a service still mounts it, and a standby node its images. */
  #observeService(before: Service | null, after: Service | null): void {
    if (before?.specVersion === after?.specVersion) return;
    if ([before, after].every((service) => !service?.spec.task.container.mounts.length)) return;
    for (const { labelSource, nodeId, copies } of this.#options.store
      .view()
      .table("volumes")
      .all()) {
      if (before !== null && labelSource?.serviceId === before.id && nodeId !== null)
        this.#markStale(nodeId);
      for (const copy of copies.filter(isStandbyCopy)) this.#markStale(copy.nodeId);
    }
  }

  /** A standby node that lacks an image may be able to fetch it now. */
  #observeImage(): void {
    for (const { copies } of this.#options.store.view().table("volumes").all())
      for (const copy of copies.filter(isStandbyCopy)) this.#markStale(copy.nodeId);
  }

  #storeList(nodeId: string, list: VolumeList): void {
    const { store, writer } = this.#options;
    if (!managersHaveLevel(store.view(), featureLevels.dataSafety)) {
      this.#heldLists.set(nodeId, list);
      return;
    }
    this.#heldLists.delete(nodeId);
    writer.write(
      `volumes/${nodeId}`,
      (view) => storeVolumeList(list, nodeId, view),
      () => {},
    );
  }

  #noteProbe(volumeId: string, nodeId: string, probe: VolumeProbe): void {
    if (this.#options.store.view().table("volumes").get(volumeId)?.state !== "locating") return;
    const probes = this.#probes.get(volumeId) ?? new Map<string, VolumeProbe>();
    this.#probes.set(volumeId, probes.set(nodeId, probe));
    this.#finishProbe(volumeId);
  }

  #finishProbe(volumeId: string): void {
    const write = (view: View): Action | null => {
      const volume = view.table("volumes").get(volumeId);
      const probes = this.#probes.get(volumeId);
      return volume && probes ? storeLocation(volume, probes, view) : null;
    };
    this.#options.writer.write(`volume/${volumeId}/probe`, write, () => {});
  }

  #markStale(nodeId: string): void {
    const { clock, sessions } = this.#options;
    this.#staleNodeIds.add(nodeId);
    this.#cancelFlush ??= clock.wakeAt(clock.now(), () => {
      this.#cancelFlush = null;
      for (const id of this.#staleNodeIds) {
        const session = sessions.get(id);
        if (session !== undefined) this.#send(session);
      }
      this.#staleNodeIds.clear();
    });
  }

  #send(session: NodeSession, isForced = false): void {
    const volumes = volumeAssignments(this.#options.store.view(), session.nodeId);
    const text = JSON.stringify(volumes);
    if (!isForced && text === (this.#sent.get(session) ?? "[]")) return;
    this.#sent.set(session, text);
    session.channel.send({ kind: "volumes", volumes });
  }
}
