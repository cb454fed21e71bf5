/** Sends the nodes their volume assignments, and stores their reports. */
import type { Clock } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { featureLevels, hasLevel } from "../../model/feature-level.ts";
import { involvedNodeIds, newManagedVolume } from "../../model/managed-volume.ts";
import type { Labels } from "../../model/stored.ts";
import { isVolumeName } from "../../model/volume.ts";
import { hasManagedLabel, validateManagedVolume } from "../../model/volume-declarations.ts";
import { insertRow } from "../../store/actions.ts";
import type { Action, Change, Store, View } from "../../store/types.ts";
import type { ProbeResult, VolumeReport } from "../../wire/volumes.ts";
import { managersHaveLevel } from "../feature-levels.ts";
import { volumeAssignments } from "../volumes/assignments.ts";
import { managedVolumesMax } from "../volumes/limits.ts";
import { findVolume, nodeName } from "../volumes/lookup.ts";
import { storeLocation, storeReport } from "../volumes/reports.ts";
import type { RowWriter } from "./row-writer.ts";
import type { Session } from "./session.ts";

/** The maximum size of the labels of a volume that a node announces, as JSON. */
const labelBytesMax = 16 * 1024;
const reportKinds: readonly unknown[] = [
  "holder",
  "removed",
  "progress",
  "target",
  "standby",
  "set-aside",
  "backup",
];

export interface VolumeSessionsOptions {
  readonly store: Store;
  readonly writer: RowWriter;
  /** The wall clock. */
  readonly clock: Clock;
  readonly random: Random;
  readonly sessions: ReadonlyMap<string, Session>;
}

export class VolumeSessions {
  readonly #options: VolumeSessionsOptions;
  /** The list that each session has received, as JSON. A session starts with an empty list. */
  readonly #sent = new WeakMap<Session, string>();
  readonly #staleNodeIds = new Set<string>();
  /** The results for each volume that is being located, by volume ID and node ID. */
  readonly #probes = new Map<string, Map<string, ProbeResult>>();
  #cancelFlush: (() => void) | null = null;

  constructor(options: VolumeSessionsOptions) {
    this.#options = options;
  }

  sessionOpened(session: Session): void {
    this.#send(session);
  }

  observe(change: Change): void {
    if (change.table === "nodes" && this.#probes.size > 0) {
      for (const volumeId of this.#probes.keys()) this.#finishProbe(volumeId);
    }
    if (change.table !== "volumes") return;
    const { before, after } = change;
    if ((before?.state === "locating") !== (after?.state === "locating")) {
      this.#probes.delete(before?.id ?? "");
      for (const nodeId of this.#options.sessions.keys()) this.#markStale(nodeId);
    }
    for (const volume of [before, after]) {
      for (const nodeId of volume === null ? [] : involvedNodeIds(volume)) this.#markStale(nodeId);
    }
  }

  receive(session: Session, report: VolumeReport): void {
    if (typeof report !== "object" || report === null) return;
    const { store, writer, clock } = this.#options;
    const { nodeId } = session;
    if (report.kind === "sync") {
      if (!this.#sent.has(session)) this.#send(session, true);
    } else if (report.kind === "created") {
      if (typeof report.name !== "string" || !isVolumeName(report.name)) return;
      const register = (view: View) => this.#register(report.name, report.labels, nodeId, view);
      writer.write(`volume/${report.name}/created`, register, () => {});
    } else if (store.view().table("volumes").get(String(report.volumeId)) === undefined) {
      return;
    } else if (report.kind === "probe") {
      this.#noteProbe(report.volumeId, nodeId, report.result);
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

  #noteProbe(volumeId: string, nodeId: string, result: ProbeResult): void {
    if (this.#options.store.view().table("volumes").get(volumeId)?.state !== "locating") return;
    const results = this.#probes.get(volumeId) ?? new Map<string, ProbeResult>();
    this.#probes.set(volumeId, results.set(nodeId, result));
    this.#finishProbe(volumeId);
  }

  /** Stores the location once every node that is not down has responded. */
  #finishProbe(volumeId: string): void {
    const write = (view: View): Action | null => {
      const volume = view.table("volumes").get(volumeId);
      const results = this.#probes.get(volumeId);
      if (volume?.state !== "locating" || results === undefined) return null;
      for (const node of view.table("nodes").all()) {
        const mustRespond = node.state !== "down" && hasLevel(node, featureLevels.storage);
        if (mustRespond && !results.has(node.id)) return null;
      }
      return storeLocation(volume, results, view);
    };
    this.#options.writer.write(`volume/${volumeId}/probe`, write, () => {});
  }

  /** Creates the row for a volume that a user has created on a node. */
  #register(name: string, labels: unknown, nodeId: string, view: View): Action | null {
    if (!areManagedLabels(labels) || findVolume(view, name) !== undefined) return null;
    if (view.table("volumes").size >= managedVolumesMax) return null;
    if (!managersHaveLevel(view, featureLevels.storage)) return null;
    const { random } = this.#options;
    const location = { state: "adopting", nodeId, nodeName: nodeName(view, nodeId) } as const;
    const fields = { id: random.id(), name, labels, copyId: random.id() };
    return insertRow("volumes", newManagedVolume({ ...fields, ...location }));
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

  #send(session: Session, isForced = false): void {
    const volumes = volumeAssignments(this.#options.store.view(), session.nodeId);
    const text = JSON.stringify(volumes);
    if (!isForced && text === (this.#sent.get(session) ?? "[]")) return;
    this.#sent.set(session, text);
    session.channel.send({ kind: "volumes", volumes });
  }
}

function areManagedLabels(labels: unknown): labels is Labels {
  if (typeof labels !== "object" || labels === null) return false;
  if (!Object.values(labels).every((value) => typeof value === "string")) return false;
  if (JSON.stringify(labels).length > labelBytesMax) return false;
  try {
    validateManagedVolume(labels as Labels, "local", {});
  } catch (error) {
    if (error instanceof ShoalError) return false;
    throw error;
  }
  return hasManagedLabel(labels as Labels);
}
