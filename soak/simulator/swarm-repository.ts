/** Stands in for restic in the backups of the swarm. They share the repository with those of the volumes. */
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import type { SimRandom } from "../../sim/random.ts";
import {
  abbreviate,
  readSwarmSnapshots,
} from "../../src/features/swarm-backups/model/snapshots.ts";
import type { OpenRepository } from "../../src/features/swarm-backups/repository/swarm-repository.ts";
import { type Clock, sleep } from "../../src/lib/clock.ts";
import { failure } from "../../src/lib/errors.ts";
import type { SimRepository } from "./repository.ts";

const commandMsMax = 800;

export function createRepositoryOpener(
  repository: SimRepository,
  clock: Clock,
  random: SimRandom,
): OpenRepository {
  const { streams } = repository;
  const listIds = () =>
    new Set([...streams.keys(), ...[...repository.listAll().values()].flat().map(({ id }) => id)]);
  const missing = (id: string) => failure("not-found", `the repository has no snapshot ${id}`);
  const read = (id: string) => {
    const snapshot = streams.get(id);
    if (snapshot === undefined) throw missing(id);
    return snapshot.content;
  };
  return (_location, signal) => {
    const run = async <T>(work: () => T) => {
      await sleep(clock, random.between(1, commandMsMax));
      signal.throwIfAborted();
      return work();
    };
    const write = (content: Uint8Array, tags: readonly string[]) => {
      const [id, time] = [repository.drawId(), new Date(clock.now()).toISOString()];
      return run(() => streams.set(id, { id, time, tags, content }) && abbreviate(id));
    };
    const listByTime = () =>
      [...streams.values()].sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
    return {
      list: () => run(() => ({ ...readSwarmSnapshots(listByTime()), isPartial: false })),
      listVolume: (name) => run(() => repository.list(name)),
      listVolumes: () => run(() => repository.listAll()),
      listIds: () => run(listIds),
      create: () => run(() => {}),
      writeState: (content, getTags) => write(content, getTags(content.length)),
      readState: (id) => run(() => read(id)),
      writeImage: async (open, tags) => await write(await buffer(open()), tags),
      readImage: async (id, use) => await use(Readable.from([await run(() => read(id))])),
      async verify(id) {
        if (!(await run(listIds)).has(id)) throw missing(id);
      },
      forget: (ids) =>
        run(() => {
          for (const id of ids) streams.delete(id);
        }),
      maintain: () => run(() => {}),
    };
  };
}
