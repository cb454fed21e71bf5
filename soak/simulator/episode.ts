/** Runs an episode in the simulator. The same seed and steps always give the same result. */
import { Cluster } from "../../sim/cluster.ts";
import { generateMix } from "../../sim/fault-mix.ts";
import { createRandom } from "../../sim/random.ts";
import { Violation } from "../../sim/world.ts";
import { imageThemes } from "../edits.ts";
import { Episode, type EpisodeOptions, type EpisodeResult } from "../episode.ts";
import { generalize } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { Site } from "../site.ts";
import { SimulatedSite } from "./simulated-site.ts";

export const simulatedSteps = { countMax: 30, durationMs: 600_000 } as const;
export const simulatedEdits = { countMax: 6, durationMs: 600_000 } as const;

export async function runSimulatedEpisode(options: EpisodeOptions): Promise<EpisodeResult> {
  const started: Episode[] = [];
  const work = (site: Site) => {
    const episode = new Episode(site, options);
    started.push(episode);
    return episode.run();
  };
  try {
    return await runOnSimulatedSite(options.seed, work, {
      onLine: options.onLine,
      hasImages: imageThemes.some((theme) => theme === options.focus),
    });
  } catch (error) {
    const [episode] = started;
    if (!(error instanceof Violation) || episode === undefined) throw error;
    return episode.conclude(new BrokenPromise(null, generalize(error.message), error.message));
  }
}

interface SiteOptions extends Pick<EpisodeOptions, "onLine"> {
  readonly hasImages?: boolean;
  readonly isReworded?: boolean;
  /** Changes the machines before their daemons start. */
  readonly prepare?: (cluster: Cluster) => void;
}

/** Runs `work` on a new swarm, and advances the simulated time until it ends. */
export async function runOnSimulatedSite<T>(
  seed: number,
  work: (site: Site, cluster: Cluster) => Promise<T>,
  { onLine, hasImages = false, isReworded = false, prepare }: SiteOptions = {},
): Promise<T> {
  const random = createRandom(seed, "soak");
  const mix = {
    ...generateMix(random.fork("mix")),
    managers: 3,
    workers: 2,
    skewMsMax: 0,
    encoded: false,
    // With fewer entries, a healthy manager would need a snapshot in the middle of a request.
    snapshots: { interval: 100, keep: 50 },
  };
  const cluster = new Cluster(random.fork("cluster"), mix);
  if (onLine !== undefined) {
    cluster.world.trace = (atMs, label) =>
      label.startsWith("index") && onLine(`#   ${atMs} ms, ${label}`);
  }
  const site = new SimulatedSite(cluster, hasImages);
  site.isReworded = isReworded;
  prepare?.(cluster);
  const onUncaught = (error: unknown) =>
    cluster.world.fail(`uncaught exception: ${error instanceof Error ? error.stack : error}`);
  process.on("uncaughtException", onUncaught).on("unhandledRejection", onUncaught);
  try {
    await cluster.setUp();
    let isOver = false;
    const result = site
      .sleep(0)
      .then(() => work(site, cluster))
      .finally(() => {
        isOver = true;
      });
    result.catch(() => {});
    while (!isOver) await cluster.advance(1_000);
    return await result;
  } finally {
    process.off("uncaughtException", onUncaught).off("unhandledRejection", onUncaught);
    await site.close();
  }
}
