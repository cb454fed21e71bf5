/** Runs episodes on real nodes. They share one swarm until a promise is broken or a disaster occurs. */
import { Episode, type EpisodeOptions, type EpisodeResult, endsWithDisaster } from "../episode.ts";
import { NodeSite, type NodeSiteOptions } from "./node-site.ts";

export class NodeSoak {
  readonly #options: NodeSiteOptions;
  #site: NodeSite | null = null;

  constructor(options: NodeSiteOptions) {
    this.#options = options;
  }

  /** If the episode fails, the nodes' logs are saved at `logPath`, and the swarm is removed. */
  async run(options: EpisodeOptions, logPath: string): Promise<EpisodeResult> {
    let result: EpisodeResult | null = null;
    try {
      if (this.#site === null) {
        this.#site = new NodeSite(this.#options);
        await this.#site.open();
      }
      result = await new Episode(this.#site, options).run();
      return result;
    } finally {
      if (result?.broken !== null) {
        await this.#site?.saveLogs(logPath);
        await this.close();
      } else if (endsWithDisaster(result.steps)) await this.close();
    }
  }

  async close(): Promise<void> {
    const site = this.#site;
    this.#site = null;
    await site?.close();
  }
}
