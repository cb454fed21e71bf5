/** Finds out which volumes of this node hold a database, and which standalone containers write to them. */

import { KeyedQueue } from "../../../../engine/keyed-queue.ts";
import { getComposeProject } from "../../../../engine/volumes/second-writer.ts";
import type { Volumes } from "../../../../engine/volumes/volumes.ts";
import { after, type Clock, monotonic } from "../../../../lib/clock.ts";
import { isDeepEqual } from "../../../../lib/deep-equal.ts";
import type { Volume } from "../../../../model/volume.ts";
import { volumeCheckIntervalMs } from "../../model/managed-volume.ts";
import { listedContainersMax, listedVolumesMax, type VolumeUse } from "../../model/node-volumes.ts";
import { isListed } from "./inventory.ts";
import { isMarked, isPlainDirectory } from "./volume-directory.ts";

/** The pauses between the inspections after a start, during which a new server creates its files. */
const inspectionDelaysMs = [1_000, 3_000, 10_000, 45_000];

export class VolumeSurvey {
  readonly #volumes: Pick<Volumes, "admission" | "find" | "list" | "onChange">;
  readonly #clock: Clock;
  readonly #results = new Map<string, { readonly use: VolumeUse; readonly at: number }>();
  readonly #timers = new Map<string, () => void>();
  readonly #queue = new KeyedQueue();

  constructor(volumes: Pick<Volumes, "admission" | "find" | "list" | "onChange">, clock: Clock) {
    this.#volumes = volumes;
    this.#clock = clock;
  }

  /** Calls `listener` when the use of a volume has changed. Returns a function that unsubscribes. */
  watch(listener: (name: string) => void): () => void {
    let isStopped = false;
    const inspect = async (
      name: string,
      delaysMs: readonly number[],
      releasedId: string | null,
    ) => {
      const before = this.#results.get(name)?.use ?? {};
      const use = await this.#inspect(name, releasedId);
      if (isStopped) return;
      if (!isDeepEqual(before, use)) listener(name);
      const [delayMs, ...rest] = delaysMs;
      if (delayMs === undefined || use.database !== undefined) return;
      this.#timers.get(name)?.();
      const cancel = this.#clock.wakeAt(after(this.#clock.now(), delayMs), () => {
        this.#timers.delete(name);
        void inspect(name, rest, null);
      });
      this.#timers.set(name, cancel);
    };
    const stops = [
      this.#volumes.onChange((_action, { name }) => this.#results.delete(name)),
      this.#volumes.admission.onChange((name, releasedId) => {
        if (isSurveyed(this.#volumes.find(name)))
          void inspect(name, releasedId === null ? inspectionDelaysMs : [], releasedId);
      }),
    ];
    return () => {
      isStopped = true;
      for (const stop of [...stops, ...this.#timers.values()]) stop();
    };
  }

  /** Concurrent calls finish in their order, so that no report overtakes a newer one. */
  describeAll(): Promise<ReadonlyMap<string, VolumeUse>> {
    return this.#queue.run("", async () => {
      const uses = new Map<string, VolumeUse>();
      for (const volume of this.#volumes.list().filter(isListed).slice(0, listedVolumesMax)) {
        uses.set(volume.name, await this.#describe(volume));
      }
      return uses;
    });
  }

  /** Reads the files only of a volume that is managed or in use, and whose last result is old. */
  async #describe(volume: Volume): Promise<VolumeUse> {
    const known = this.#results.get(volume.name);
    const ageMs = monotonic(this.#clock).now() - (known?.at ?? Number.NEGATIVE_INFINITY);
    if (known !== undefined && ageMs < volumeCheckIntervalMs) return known.use;
    const isUsed = isMarked(volume) || this.#volumes.admission.listWriters(volume.name).length > 0;
    return isUsed && isSurveyed(volume) ? await this.#inspect(volume.name, null) : {};
  }

  #inspect(name: string, releasedId: string | null): Promise<VolumeUse> {
    return this.#queue.run(name, async () => {
      const { admission } = this.#volumes;
      const volume = this.#volumes.find(name);
      if (volume === undefined) return {};
      // The admission reports a file system that does not respond, when a container needs it.
      const database = await admission.findDatabase(volume).catch(() => null);
      const containers = admission
        .listWriters(name)
        .filter(({ id, host }) => host !== undefined && id !== releasedId)
        .map((one) => ({ name: one.name, project: getComposeProject(one) ?? "" }))
        // Each change of the list is a write to the Raft log, which a casual `docker run` should not cause.
        .filter(({ project }) => database !== null || project !== "")
        .slice(0, listedContainersMax);
      const use = {
        ...(database !== null && { database }),
        ...(containers.length > 0 && { containers }),
      };
      this.#results.set(name, { use, at: monotonic(this.#clock).now() });
      return use;
    });
  }
}

function isSurveyed(volume: Volume | undefined): boolean {
  return volume !== undefined && isListed(volume) && isPlainDirectory(volume);
}
