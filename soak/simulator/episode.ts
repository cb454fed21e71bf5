/** Runs an episode in the simulator. The same seed and steps always give the same result. */
import { Cluster } from "../../sim/cluster.ts";
import { generateMix } from "../../sim/fault-mix.ts";
import { createRandom } from "../../sim/random.ts";
import { Violation } from "../../sim/world.ts";
import { Episode, type EpisodeOptions, type EpisodeResult } from "../episode.ts";
import { generalize } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import { SimulatedSite } from "./simulated-site.ts";

export const simulatedSteps = { countMax: 30, durationMs: 600_000 } as const;

export async function runSimulatedEpisode(options: EpisodeOptions): Promise<EpisodeResult> {
  const random = createRandom(options.seed, "soak");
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
  if (options.onLine !== undefined) {
    cluster.world.trace = (atMs, label) =>
      label.startsWith("index") && options.onLine?.(`#   ${atMs} ms, ${label}`);
  }
  const site = new SimulatedSite(cluster);
  const episode = new Episode(site, options);
  const onUncaught = (error: unknown) =>
    cluster.world.fail(`uncaught exception: ${error instanceof Error ? error.stack : error}`);
  process.on("uncaughtException", onUncaught).on("unhandledRejection", onUncaught);
  try {
    await cluster.setUp();
    let isOver = false;
    const result = site
      .sleep(0)
      .then(() => episode.run())
      .finally(() => {
        isOver = true;
      });
    result.catch(() => {});
    while (!isOver) await cluster.advance(1_000);
    return await result;
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    return episode.conclude(new BrokenPromise(null, generalize(error.message), error.message));
  } finally {
    process.off("uncaughtException", onUncaught).off("unhandledRejection", onUncaught);
    await site.close();
  }
}
