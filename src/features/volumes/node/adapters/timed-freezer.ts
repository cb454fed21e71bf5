/** Measures how long the containers of a volume are paused. */
import type { VolumeFreezer } from "../../../../engine/volumes/freeze.ts";

type Freezer = Pick<VolumeFreezer, "freeze">;

/** Returns a freezer that calls `onPause` when a pause has ended, for whichever reason. */
export function timePauses(
  freezer: Freezer,
  onPause: (volumeName: string, durationMs: number) => void,
): Freezer {
  return {
    async freeze(volumeName, durationMsMax) {
      const freeze = await freezer.freeze(volumeName, durationMsMax);
      const startedAt = performance.now();
      let released: ReturnType<typeof freeze.release> | undefined;
      const release = () => {
        released ??= freeze
          .release()
          .finally(() => onPause(volumeName, Math.round(performance.now() - startedAt)));
        return released;
      };
      freeze.signal.addEventListener("abort", () => void release());
      return { signal: freeze.signal, release };
    },
  };
}
