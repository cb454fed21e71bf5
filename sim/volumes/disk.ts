/**
 * The volumes of a simulated machine. The content of a copy is the list of the tasks that have run
 * on it. Unlike the real host, it does not check for running containers, so that only the managers'
 * rules keep a copy from being taken too early.
 */

import type { VolumeHost } from "../../src/features/volumes/node/volume-host.ts";
import { failure } from "../../src/lib/errors.ts";
import type { HolderAssignment, TargetAssignment } from "../../src/wire/volumes.ts";
import type { SimRandom } from "../random.ts";
import type { Process, World } from "../world.ts";

export interface SimCopy {
  copyId: string | null;
  writers: readonly string[];
  /** True if a task was writing to the source when the copy was last updated. */
  isTorn: boolean;
  isSealed: boolean;
}

/** Returns the content of a volume on another node, or null if that node does not serve it now. */
export type ReadSource = (
  nodeId: string,
  name: string,
  request: { readonly jobId: string; readonly mustBeSealed: boolean },
) => Pick<SimCopy, "writers" | "isTorn"> | null;

const stepMsMax = 30;
const passMsMax = 3_000;
const readAttemptsMax = 4;

export class SimVolumeDisk {
  readonly volumes: Map<string, SimCopy> = new Map();
  readonly #copies = new Map<string, SimCopy & { isComplete: boolean }>();
  readonly #world: World;
  readonly #random: SimRandom;
  readSource: ReadSource = () => null;
  /** How many of every 1,000 passes fail because the disk is full. */
  fullPerMille = 0;

  constructor(world: World, random: SimRandom) {
    this.#world = world;
    this.#random = random;
  }

  /** Opens the VolumeHost for one run of the daemon. */
  open(process: Process): VolumeHost {
    const step = async <T>(work: () => T, durationMsMax = stepMsMax): Promise<T> => {
      const clock = this.#world.clock(process);
      const at = (clock.now() + this.#random.between(1, durationMsMax)) as ReturnType<
        typeof clock.now
      >;
      await new Promise<void>((resolve) => clock.wakeAt(at, resolve));
      return work();
    };
    const fill = async (
      { name, copyId, source }: Pick<TargetAssignment, "name" | "copyId" | "source">,
      request: Parameters<ReadSource>[2],
      isComplete: boolean,
      signal: AbortSignal,
    ) => {
      this.#copies.delete(copyId);
      for (let attempt = 0; attempt < readAttemptsMax; attempt++) {
        const read = () => this.readSource(source?.nodeId ?? "", name, request);
        const content = await step(read, passMsMax);
        signal.throwIfAborted();
        if (this.#random.chance(this.fullPerMille)) throw failure("internal", "the disk is full");
        if (content === null) continue;
        this.#copies.set(copyId, { ...content, copyId, isSealed: false, isComplete });
        return;
      }
      throw failure("unavailable", "the source does not respond");
    };
    return {
      inventory: async () => ({
        hasCopies: this.volumes.size + this.#copies.size > 0,
        unregistered: [],
      }),
      onChange: () => () => {},
      probe: (name) => step(() => ({ result: this.volumes.has(name) ? "data" : "none" }) as const),
      hold: (assignment) => step(() => this.#hold(assignment)),
      verify: (name, copyId) =>
        step(() => {
          const volume = this.volumes.get(name);
          if (volume?.copyId !== copyId || volume.isSealed) throw failure("not-found", "no copy");
        }),
      measure: () => step(() => 1),
      receive: async (assignment, _onProgress, signal) => {
        const { transferId: jobId, isFinal, kind, copyId } = assignment;
        if (kind === "move") {
          return await fill(assignment, { jobId, mustBeSealed: isFinal }, isFinal, signal);
        }
        if (this.#copies.get(copyId)?.isComplete !== true) throw failure("not-found", "no copy");
      },
      updateStandby: async (assignment, _onProgress, signal) => {
        await fill(assignment, { jobId: assignment.runId, mustBeSealed: false }, true, signal);
        return 0;
      },
      setAside: ({ name, copyId, action }) =>
        step(() => {
          const volume = this.volumes.get(name);
          if (volume?.copyId !== copyId) return;
          if (action === "seal") volume.isSealed = true;
          else this.volumes.delete(name);
        }),
      // Complete copies are dropped without delay, which shows that no assignment omits a needed one.
      cleanUp: (isAssigned) =>
        step(() => {
          for (const id of this.#copies.keys()) if (!isAssigned(id)) this.#copies.delete(id);
          for (const volume of this.volumes.values()) {
            if (volume.copyId === null || isAssigned(volume.copyId)) continue;
            Object.assign(volume, { copyId: null, isSealed: false });
          }
        }),
    };
  }

  #hold({ name, copyId, state, isSealed }: HolderAssignment): undefined {
    const volume = this.volumes.get(name);
    const incoming = this.#copies.get(copyId);
    if (volume?.copyId === copyId) {
      volume.isSealed = isSealed;
    } else if (state === "activating" && incoming?.isComplete === true) {
      this.volumes.set(name, incoming);
      this.#copies.delete(copyId);
    } else if (state === "creating" || (state === "adopting" && volume !== undefined)) {
      this.volumes.set(name, { writers: [], isTorn: false, ...volume, copyId, isSealed });
    } else throw failure("not-found", "the copy is missing");
  }
}
