/** Runs scenarios on Shoal and dockerd side by side, one step at a time. */
import { getDockerd } from "../../cluster-tests/lib/dockerd.ts";
import { engineNames } from "../clients/engines.ts";
import { compare } from "./compare.ts";
import { Engine } from "./engine.ts";
import type { Output } from "./facts.ts";
import { listIntended } from "./intended.ts";
import type { Difference, Intended } from "./rules.ts";
import { commandOf, type Scenario } from "./scenario.ts";

/** The unlisted differences of one step. */
export interface Finding {
  readonly stepIndex: number;
  readonly differences: readonly Difference[];
  readonly shoal: Output;
  readonly dockerd: Output;
}

export interface Result {
  readonly findings: readonly Finding[];
  readonly listed: ReadonlySet<Intended>;
  /** The number of steps that were compared. */
  readonly steps: number;
}

export class Pair {
  /** Engines are started when the first scenario of a mode needs them. */
  readonly #engines = new Map<string, Promise<Engine>>();

  async #enginesFor({ mode }: Scenario): Promise<[Engine, Engine]> {
    const [shoal, dockerd] = engineNames;
    const engine = (name: typeof shoal | typeof dockerd): Promise<Engine> => {
      const started = this.#engines.get(`${name} ${mode}`) ?? Engine.start(name, mode);
      this.#engines.set(`${name} ${mode}`, started);
      return started;
    };
    return await Promise.all([engine(shoal), engine(dockerd)]);
  }

  async run(scenario: Scenario): Promise<Result> {
    const [first, second] = await this.#enginesFor(scenario);
    await Promise.all([first.reset(scenario), second.reset(scenario)]);
    const intended = listIntended(getDockerd().major);
    const findings: Finding[] = [];
    const listed = new Set<Intended>();
    const history: string[] = [];
    let hasFailed = false;
    for (const [stepIndex, step] of scenario.steps.entries()) {
      const [shoal, dockerd] = await Promise.all([first.perform(step), second.perform(step)]);
      history.push(commandOf(step));
      const comparison = compare(history, shoal.facts, dockerd.facts, intended);
      for (const entry of comparison.listed) listed.add(entry);
      if (comparison.unlisted.length > 0)
        findings.push({
          stepIndex,
          differences: comparison.unlisted,
          shoal: shoal.output,
          dockerd: dockerd.output,
        });
      const unstable = [shoal, dockerd].some(({ facts }) => facts.get("state") !== "stable");
      if (comparison.diverged || unstable || hasFailed) break;
      hasFailed = step.isEssential === true && shoal.output.code !== 0;
    }
    return { findings, listed, steps: history.length };
  }

  /** Destroys the engines. An engine that failed to start has already removed itself. */
  async destroy(): Promise<void> {
    const started = await Promise.allSettled(this.#engines.values());
    this.#engines.clear();
    await Promise.all(
      started.map((engine) => (engine.status === "fulfilled" ? engine.value.destroy() : null)),
    );
  }
}
