/** Implements the VolumeHost with the engine's volumes, a store of copies, and rsync over the cluster port. */

import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { Engine } from "../../engine/engine.ts";
import { canWrite } from "../../engine/volumes/freeze.ts";
import type { TaskImages } from "../../image/format/task-images.ts";
import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { TransferProgress } from "../../model/managed-volume.ts";
import type {
  CopySource,
  HolderAssignment,
  OldAssignment,
  StandbyAssignment,
  TargetAssignment,
  VolumeProbe,
} from "../../wire/volumes.ts";
import type { BackupHost } from "../../worker/backup/backup-jobs.ts";
import type { VolumeHost, VolumeInventory } from "../../worker/volumes/volume-host.ts";
import { restoreInto } from "../backup/restore.ts";
import { createVolumeStore } from "../containers/volume-store.ts";
import { diskUsage } from "./child-process.ts";
import { type CopySession, checkSpace, copyPass, frozenPass } from "./copy-client.ts";
import { type CopyServerOptions, serveCopy } from "./copy-server.ts";
import { CopyStore } from "./copy-store.ts";
import { describeVolumes, isListed } from "./inventory.ts";
import { LocalVolumes } from "./local-volumes.ts";
import { isMarked } from "./volume-directory.ts";

/** The maximum number of passes while the tasks are running. */
const livePassesMax = 3;
/** No further live pass follows one that took less than this. */
const shortPassMs = 2_000;

export interface DiskVolumeHostOptions {
  readonly engine: Pick<Engine, "volumes" | "freezer" | "events" | "list">;
  readonly images: TaskImages;
  readonly dataRoot: string;
  readonly execRoot: string;
  readonly backupStore: BackupHost["store"];
  readonly connect: (source: CopySource) => Promise<Duplex>;
  readonly clock: Clock;
  readonly log: Log;
}

export class DiskVolumeHost implements VolumeHost {
  readonly backups: BackupHost;
  readonly #options: DiskVolumeHostOptions;
  readonly #copies: CopyStore;
  readonly #local: LocalVolumes;
  /** The connections to other nodes, by node ID. */
  readonly #links = new Map<string, CopySession["link"]>();

  constructor(options: DiskVolumeHostOptions) {
    const { engine, dataRoot, clock, log } = options;
    this.#options = options;
    this.#copies = new CopyStore(dataRoot);
    const disk = { store: createVolumeStore(dataRoot), copies: this.#copies };
    this.#local = new LocalVolumes({ volumes: engine.volumes, ...disk, clock, log });
    this.backups = {
      store: options.backupStore,
      freezer: engine.freezer,
      findDirectory: async ({ name, copyId }) => {
        await this.verify(name, copyId);
        return engine.volumes.get(name).mountpoint;
      },
      listWriters: async (name) =>
        (await engine.list())
          .filter((container) => container.state === "running" && canWrite(container, name))
          .map((container) => container.name),
    };
  }

  /** Serves a connection from a node that copies a volume. */
  serve(connection: Duplex, peerNodeId: string, findHolder: CopyServerOptions["findHolder"]): void {
    const { engine, execRoot } = this.#options;
    const options = { local: this.#local, freezer: engine.freezer, execRoot, findHolder };
    void serveCopy(connection, peerNodeId, options);
  }

  async inventory(): Promise<VolumeInventory> {
    const volumes = this.#options.engine.volumes.list();
    const hasCopies = volumes.some(isMarked) || (await this.#copies.list()).length > 0;
    return { hasCopies, ...describeVolumes(volumes) };
  }

  onChange(listener: (action: "create" | "remove" | "change", name: string) => void): () => void {
    return this.#options.engine.volumes.onChange((action, volume) => {
      if (isListed(volume)) listener(action, volume.name);
    });
  }

  probe(name: string): Promise<VolumeProbe> {
    return this.#local.probe(name);
  }

  hold(assignment: HolderAssignment): Promise<string | undefined> {
    return this.#local.hold(assignment);
  }

  verify(name: string, copyId: string): Promise<void> {
    return this.#local.verify(name, copyId);
  }

  async measure(name: string, signal: AbortSignal): Promise<number> {
    return await diskUsage(this.#options.engine.volumes.get(name).mountpoint, signal);
  }

  async receive(
    assignment: TargetAssignment,
    onProgress: (progress: TransferProgress) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { name, copyId, kind, source, transferId, isFinal } = assignment;
    await this.#local.checkNameIsFree(name);
    if (kind === "promote") {
      if (await this.#copies.isComplete(copyId)) return;
      throw failure("not-found", "the standby copy has vanished from its node");
    }
    if (kind === "restore") {
      await this.#local.checkReplaceable(name);
      const directory = join(await this.#copies.open(copyId), "_data");
      const onBytes = (bytes: number) => onProgress({ pass: 1, bytes });
      await restoreInto(this.backups.store, assignment.restore, directory, onBytes, signal);
      await this.#local.checkReplaceable(name);
      return await this.#complete(assignment);
    }
    if (source === null) throw failure("not-found", "the source node has left the swarm");
    const session = await this.#openSession(assignment, transferId, source, signal);
    if (isFinal) {
      await copyPass(session, "sealed", () => {});
      return await this.#complete(assignment);
    }
    await checkSpace(session, true);
    for (const image of assignment.images) {
      const { volumeId: id } = assignment;
      await this.#options.images.fetch(image, () => {}, signal, { kind: "volume", id, scope: id });
    }
    await runLivePasses(session, onProgress);
  }

  async updateStandby(assignment: StandbyAssignment, signal: AbortSignal): Promise<number> {
    const { runId, source } = assignment;
    const session = await this.#openSession(assignment, runId, source, signal);
    await checkSpace(session, false);
    await runLivePasses(session, () => {});
    const frozenAt = await frozenPass(session);
    await this.#complete(assignment);
    return performance.now() - frozenAt;
  }

  setAside(assignment: OldAssignment): Promise<void> {
    return this.#local.setAside(assignment);
  }

  async cleanUp(isAssigned: (copyId: string) => boolean): Promise<void> {
    const { engine, clock, log } = this.#options;
    for (const { name, copyId } of engine.volumes.list().filter(isMarked)) {
      if (!isAssigned(copyId ?? "")) await this.#local.release(name, isAssigned);
    }
    for (const copyId of await this.#copies.list()) {
      if (isAssigned(copyId)) continue;
      const path = this.#copies.directory(copyId);
      try {
        const isRemoved = await this.#copies.expire(copyId, clock.now());
        if (isRemoved) log.info({ path }, "removed an unused copy of a volume");
      } catch (error) {
        log.warn({ path, error: errorMessage(error) }, "removing a copy of a volume failed");
      }
    }
  }

  async #openSession(
    { name, copyId }: TargetAssignment | StandbyAssignment,
    jobId: string,
    source: CopySource,
    signal: AbortSignal,
  ): Promise<CopySession> {
    const directory = await this.#copies.open(copyId);
    const link = this.#links.get(source.nodeId) ?? { isFast: false };
    this.#links.set(source.nodeId, link);
    return { name, jobId, directory, connect: () => this.#options.connect(source), signal, link };
  }

  #complete({ name, copyId, labels }: TargetAssignment | StandbyAssignment): Promise<void> {
    const createdAt = this.#options.clock.now();
    return this.#copies.complete(copyId, {
      name,
      labels,
      options: {},
      createdAt,
      containerId: null,
    });
  }
}

async function runLivePasses(
  session: CopySession,
  onProgress: (progress: TransferProgress) => void,
): Promise<void> {
  let previousMs = Number.POSITIVE_INFINITY;
  for (let pass = 1; pass <= livePassesMax; pass++) {
    const startedAt = performance.now();
    await copyPass(session, "live", (bytes) => onProgress({ pass, bytes }));
    const durationMs = performance.now() - startedAt;
    // If the files change as fast as they are copied, another pass would not shorten the last one.
    if (durationMs < shortPassMs || durationMs > previousMs / 2) return;
    previousMs = durationMs;
  }
}
