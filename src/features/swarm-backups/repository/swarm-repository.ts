/** Reads and writes the swarm's snapshots with restic. Nothing passes through the disk unencrypted. */
import type { Readable } from "node:stream";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { backupBytesMax } from "../../../membership/recovery/backup-content.ts";
import { packBackup, unpackBackup } from "../../../membership/recovery/backup-file.ts";
import type { Proxies } from "../../../model/proxies.ts";
import { backupTimeouts } from "../../volumes/backup/adapters/limits.ts";
import { Restic, type ResticSnapshot } from "../../volumes/backup/adapters/restic.ts";
import { readSnapshotList } from "../../volumes/backup/adapters/snapshot-list.ts";
import type { BackupRepository } from "../../volumes/model/backup-repository.ts";
import type { BackupSnapshot } from "../../volumes/model/backup-snapshot.ts";
import {
  abbreviate,
  imageFile,
  readSwarmSnapshots,
  type SwarmSnapshots,
  stateFile,
  swarmHost,
} from "../model/snapshots.ts";

export interface RepositoryEnvironment {
  /** The directory for restic's cache. */
  readonly workDirectory: string;
  readonly proxies: Proxies;
  readonly clock?: Clock;
}

export type OpenRepository = (repository: BackupRepository, signal: AbortSignal) => SwarmRepository;

/** The methods that write return the abbreviated ID of their snapshot. Those that read take no lock. */
export interface SwarmRepository {
  list(): Promise<SwarmSnapshots & { readonly isPartial: boolean }>;
  listVolume(name: string): Promise<readonly BackupSnapshot[]>;
  /** Returns the snapshots of all volumes, by name. It reads every snapshot of the repository. */
  listVolumes(): Promise<ReadonlyMap<string, readonly BackupSnapshot[]>>;
  listIds(): Promise<ReadonlySet<string>>;
  create(): Promise<void>;
  writeState(
    content: Uint8Array,
    getTags: (sizeBytes: number) => readonly string[],
  ): Promise<string>;
  /** Returns the content of a swarm backup, after its checksum has been verified. */
  readState(id: string): Promise<Uint8Array>;
  writeImage(open: () => AsyncIterable<Uint8Array>, tags: readonly string[]): Promise<string>;
  readImage(id: string, read: (archive: Readable) => Promise<void>): Promise<void>;
  /** Reads all data of a snapshot, and rejects if any of it is damaged. */
  verify(id: string): Promise<void>;
  forget(ids: readonly string[]): Promise<void>;
  maintain(): Promise<void>;
}

export function createRepositoryOpener(environment: RepositoryEnvironment): OpenRepository {
  return (repository, signal) => {
    const restic = new Restic({
      ...environment,
      repository,
      program: "restic",
      // The core is needed only to mount a volume.
      corePath: "",
      timeouts: backupTimeouts,
      onActivity: () => {},
    });
    return {
      async list() {
        const { all, isPartial } = await restic.snapshots(swarmHost, signal);
        return { ...readSwarmSnapshots(all), isPartial };
      },
      listVolume: async (name) => readSnapshotList(await restic.snapshots(name, signal)).complete,
      async listVolumes() {
        const { all, isPartial } = await restic.snapshots(null, signal);
        const byName = new Map<string, ResticSnapshot[]>();
        for (const snapshot of all) {
          const name = snapshot.hostname ?? "";
          if (byName.get(name)?.push(snapshot) === undefined) byName.set(name, [snapshot]);
        }
        return new Map(
          [...byName].map(([name, own]) => [
            name,
            readSnapshotList({ all: own, isPartial }).complete,
          ]),
        );
      },
      listIds: () => restic.listSnapshotIds(signal),
      create: () => restic.init(signal),
      async writeState(content, getTags) {
        const file = await packBackup(content, null);
        const request = { host: swarmHost, name: stateFile, tags: getTags(file.length) };
        return await restic.backupStream({ ...request, open: () => [file] }, signal);
      },
      async readState(id) {
        const chunks: Buffer[] = [];
        await restic.dump(id, `/${stateFile}`, (output) => collect(output, chunks), signal);
        return await unpackBackup(Buffer.concat(chunks), `in snapshot ${abbreviate(id)}`, null);
      },
      writeImage: (open, tags) =>
        restic.backupStream({ host: swarmHost, name: imageFile, tags, open }, signal),
      readImage: (id, read) => restic.dump(id, `/${imageFile}`, read, signal),
      verify: (id) => restic.dump(id, "/", async (output) => void output.resume(), signal),
      forget: (ids) => restic.forget(ids, signal),
      async maintain() {
        // A prune could delete data that the repair of a damaged repository needs.
        await restic.check(null, signal);
        await restic.prune(signal);
      },
    };
  };
}

async function collect(output: AsyncIterable<Buffer>, chunks: Buffer[]): Promise<void> {
  let bytes = 0;
  for await (const chunk of output) {
    bytes += chunk.length;
    if (bytes > backupBytesMax)
      throw failure("invalid", `it has more than ${backupBytesMax} bytes`);
    chunks.push(chunk);
  }
}
