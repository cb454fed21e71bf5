/** The program behind `script/soak`. */
import { mkdirSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { hasPostgres } from "../cluster-tests/lib/postgres-image.ts";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import { allThemes } from "./edits.ts";
import { type EpisodeOptions, type EpisodeResult, parseSteps, type Step } from "./episode.ts";
import { planEpisode } from "./episode-plan.ts";
import { NodeSoak } from "./nodes/soak.ts";
import { describeFailure, Tally } from "./report.ts";
import { shrink } from "./shrink.ts";
import { runSimulatedEpisode, simulatedEdits, simulatedSteps } from "./simulator/episode.ts";

const usage = `Usage:  script/soak [--minutes N] [--seed S] [--mesh]
        script/soak --simulator [--seeds N] [--seed S]

A generated operator works on a swarm under faults, and docs/concepts/guarantees.md is the judge.

  --minutes N         How long to work on real nodes (default 10)
  --mesh              Use the mesh, with one worker behind NAT
  --simulator         Work on simulated nodes
  --seeds N           The number of simulated episodes (default 100)
  --seed S            The seed of the first episode (default: random)
  --steps LIST        Replay these steps of the episode with that seed
  --focus THEME       Use this theme in every episode, and its verbs more often; with edits, only its verbs
  --disasters         End every episode with a disaster, after only a few steps
  --build COMMIT      Run the programs of an earlier commit on the nodes
  --keep-going        Continue after a broken promise
  --shrink-minutes N  The time for shortening each failure (default 10)
  --verbose           Print every command, and in the simulator every changed row`;

/** The time for the steps of one episode on real nodes. */
const episodeMs = 180_000;
/** A shorter episode would consist mostly of its beginning and its end. */
const episodeMsMin = 20_000;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

function readOptions() {
  const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;
  const { values } = parseArgs({
    options: {
      minutes: text,
      seeds: text,
      seed: text,
      steps: text,
      "shrink-minutes": text,
      build: text,
      focus: text,
      simulator: flag,
      mesh: flag,
      disasters: flag,
      "keep-going": flag,
      verbose: flag,
      help: flag,
    },
  });
  const readNumber = (name: "minutes" | "seeds" | "seed" | "shrink-minutes", fallback: number) => {
    const value = values[name] ?? String(fallback);
    if (/^\d+$/.test(value)) return Number(value);
    throw new Error(`--${name} must be a whole number, not "${value}"`);
  };
  const misplaced = (
    values.simulator ? (["minutes", "build", "mesh"] as const) : (["seeds"] as const)
  ).find((name) => name in values);
  if (misplaced !== undefined)
    throw new Error(
      `--${misplaced} cannot be used ${values.simulator ? "with" : "without"} --simulator`,
    );
  const focus = allThemes.find((theme) => theme === values.focus);
  if (focus !== values.focus)
    throw new Error(`--focus must be one of ${allThemes.join(", ")}, not "${values.focus}"`);
  if (focus === "edits" && values.disasters)
    throw new Error("--focus edits cannot be used with --disasters");
  if (focus === "projects" && values.build)
    throw new Error("--focus projects cannot be used with --build");
  return {
    ...values,
    focus,
    durationMs: readNumber("minutes", 10) * 60_000,
    seeds: readNumber("seeds", 100),
    seed: readNumber("seed", Math.floor(Math.random() * 1e9)),
    shrinkMs: readNumber("shrink-minutes", 10) * 60_000,
  };
}

type Options = ReturnType<typeof readOptions>;

class Soak {
  readonly #options: Options;
  readonly #directory = join(tmpdir(), "shoal-soak");
  readonly #nodes: NodeSoak;
  readonly #tally = new Tally();

  constructor(options: Options) {
    this.#options = options;
    const earlier = options.build && process.env["SOAK_EARLIER_PROGRAMS"];
    this.#nodes = new NodeSoak({
      earlierPrograms: earlier ?? null,
      hasMesh: options.mesh === true,
    });
    mkdirSync(this.#directory, { recursive: true });
  }

  close(): Promise<void> {
    return this.#nodes.close();
  }

  /** Returns true if no promise was broken. */
  async run(): Promise<boolean> {
    const {
      simulator: isSimulated = false,
      seed: first,
      seeds,
      steps: listed,
      verbose,
    } = this.#options;
    const keepsGoing = this.#options["keep-going"] === true;
    let remainingMs = this.#options.durationMs;
    say(`soak: the first seed is ${first}`);
    for (let seed = first; ; seed++) {
      const began = Date.now();
      const plan = this.#plan(seed, Math.min(episodeMs, remainingMs));
      const { last, failures } = await this.#runEpisode({
        ...plan,
        steps: listed === undefined ? plan.steps : parseSteps(listed),
        onLine: verbose ? say : undefined,
      });
      remainingMs -= Date.now() - began;
      this.#tally.addEpisode(last);
      if (!isSimulated) say(`seed ${seed}: ${last.steps.length} steps`);
      for (const failure of failures) {
        if (this.#tally.addFailure(failure)) await this.#report(failure);
      }
      const isOver = isSimulated ? seed + 1 >= first + seeds : remainingMs < episodeMsMin;
      if (isOver || listed !== undefined || (failures.length > 0 && !keepsGoing)) break;
    }
    say(`\n${this.#tally.describe(isSimulated, this.#options.focus === "edits")}`);
    return this.#tally.isClean;
  }

  /** `durationMs` is the time for the steps on real nodes. */
  #plan(seed: number, durationMs: number): EpisodeOptions {
    const { focus, disasters, build, simulator = false } = this.#options;
    const onNodes = { countMax: Number.POSITIVE_INFINITY, durationMs };
    return planEpisode(
      seed,
      { focus, disasters, canEdit: !build && (simulator || hasPostgres) },
      simulator
        ? { edits: simulatedEdits, others: simulatedSteps }
        : { edits: onNodes, others: onNodes },
    );
  }

  async #runEpisode(episode: EpisodeOptions) {
    const failures: EpisodeResult[] = [];
    const onBroken = this.#options["keep-going"]
      ? (result: EpisodeResult) => void failures.push(result)
      : undefined;
    const last = this.#options.simulator
      ? await runSimulatedEpisode({ ...episode, onBroken })
      : await this.#nodes.run(
          { ...episode, onBroken },
          join(this.#directory, `${episode.seed}-nodes.log`),
        );
    return { last, failures: last.broken === null ? failures : [...failures, last] };
  }

  async #report(failure: EpisodeResult): Promise<void> {
    const { simulator, build, focus, steps: listed, shrinkMs } = this.#options;
    const { seed, broken } = failure;
    say(`seed ${seed}: BROKEN: ${broken?.summary}`);
    const end = Date.now() + shrinkMs;
    const replay = async (steps: readonly Step[]) => {
      const { failures } = await this.#runEpisode({ ...this.#plan(seed, episodeMs), steps });
      return failures.find((other) => other.broken?.summary === broken?.summary) ?? null;
    };
    const shortest = await shrink(failure, replay, () => listed === undefined && Date.now() < end);
    const flags = [
      simulator && "--simulator",
      this.#options.mesh && "--mesh",
      build && `--build ${build}`,
      focus && `--focus ${focus}`,
      this.#options.disasters && "--disasters",
      this.#options["keep-going"] && "--keep-going",
    ];
    const report = describeFailure(shortest, ["script/soak", ...flags.filter(Boolean)].join(" "));
    const path = join(
      this.#directory,
      `${simulator ? "simulated-" : ""}${seed}-${failure.steps.length}.txt`,
    );
    writeFileSync(path, `${report}\n`);
    if (!this.#options["keep-going"]) say(`\n${report}\n`);
    say(`The report is in ${path}.`);
  }
}

runMain("soak", async () => {
  const options = readOptions();
  if (options.help) {
    say(usage);
    return 0;
  }
  const soak = new Soak(options);
  for (const signal of ["SIGINT", "SIGTERM"]) {
    process.once(signal, () => void soak.close().finally(() => process.exit(130)));
  }
  return (await soak.run().finally(() => soak.close())) ? 0 : 1;
});
