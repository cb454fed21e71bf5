/**
 * An episode begins with an empty swarm, and ends with an empty one or with a disaster. In between,
 * the operator takes steps that it draws from a seed, or that it replays from a list.
 */
import { createRandom, type SimRandom } from "../sim/random.ts";
import { startClients, startEditClients } from "./clients.ts";
import { allThemes, imageThemes, type Theme } from "./edits.ts";
import { removeEverything, setUp, tearDown } from "./household.ts";
import { noteAuditLog } from "./judges/writers.ts";
import { Operator, StepSkipped } from "./operator.ts";
import { BrokenPromise, type PromiseName } from "./promises.ts";
import type { Site } from "./site.ts";
import type { SwarmState } from "./state.ts";
import { verbs } from "./verbs/all.ts";
import { disasterVerbs, loseEverything } from "./verbs/disasters.ts";
import { checkAllDatabases, deployFirstVersion } from "./verbs/edits.ts";
import type { Situation, Verb } from "./verbs/verb.ts";

/** A step draws its details from its own seed, so it stays the same when others are left out. */
export interface Step {
  readonly verb: string;
  readonly stack: string;
  readonly seed: number;
}

export interface EpisodeOptions {
  readonly seed: number;
  /** The steps to replay, or the limits for drawing new ones. */
  readonly steps: readonly Step[] | { readonly countMax: number; readonly durationMs: number };
  /** A theme that the episode uses whatever its seed is. Only this gives it the theme `edits`, and then no other. */
  readonly focus?: Theme | undefined;
  /** If true, a disaster follows the drawn steps. Consecutive seeds get different disasters. */
  readonly hasDisaster?: boolean | undefined;
  /** If set, it receives the broken promises after which the episode can continue. */
  readonly onBroken?: ((result: EpisodeResult) => void) | undefined;
  readonly onLine?: ((line: string) => void) | undefined;
}

export interface EpisodeResult {
  readonly seed: number;
  readonly steps: readonly Step[];
  readonly broken: BrokenPromise | null;
  readonly transcript: readonly string[];
  readonly counts: { readonly commands: number; readonly rows: number; readonly requests: number };
}

/** The verbs of the theme in focus are this many times as likely. */
const focusFactor = 4;

/** After one of these is broken, every later check would report it again. */
const lastingPromises: readonly (PromiseName | null)[] = ["writes", "project-data", "recovery"];

export const formatSteps = (steps: readonly Step[]): string =>
  steps.map(({ verb, stack, seed }) => `${verb}:${stack}:${seed}`).join(",");

export const endsWithDisaster = (steps: readonly Step[]): boolean =>
  disasterVerbs.some(({ name }) => name === steps.at(-1)?.verb);

export function parseSteps(text: string): readonly Step[] {
  if (text === "") return [];
  return text.split(",").map((entry) => {
    const [verb = "", stack = "", seed = ""] = entry.split(":");
    if (verbs.some(({ name }) => name === verb) && /^\d+$/.test(seed))
      return { verb, stack, seed: Number(seed) };
    throw new Error(`reading the step "${entry}": it is not of the form VERB:STACK:SEED`);
  });
}

export class Episode {
  readonly #options: EpisodeOptions;
  readonly #random: SimRandom;
  readonly #operator: Operator;
  readonly #taken: Step[] = [];
  #stepBeganAt: number;

  constructor(site: Site, options: EpisodeOptions) {
    this.#options = options;
    this.#random = createRandom(options.seed, "episode");
    // Leaving themes out lets the others meet more often than they would among all verbs.
    // Later themes have their own generator, so that a seed draws the same with and without them.
    const isDrawn = (theme: Theme) =>
      ([...imageThemes, "previews"].includes(theme)
        ? createRandom(options.seed, theme)
        : this.#random
      ).chance(600);
    const themes = new Set<Theme>(
      options.focus === "edits"
        ? ["edits"]
        : allThemes.filter(
            (theme) => theme !== "edits" && (isDrawn(theme) || theme === options.focus),
          ),
    );
    if (!site.hasImages) for (const theme of imageThemes) themes.delete(theme);
    if (site.isEarlierBuild)
      for (const theme of ["projects", "previews"] as const) themes.delete(theme);
    // An earlier build may accept the labels of routes without serving them.
    if (site.isEarlierBuild && options.focus !== "routes") themes.delete("routes");
    this.#stepBeganAt = site.now();
    this.#operator = new Operator(site, themes);
    this.#operator.onLine = options.onLine ?? this.#operator.onLine;
  }

  async run(): Promise<EpisodeResult> {
    const [operator, random, { steps }] = [this.#operator, this.#random, this.#options];
    const isEditing = operator.themes.has("edits");
    const stopClients = (isEditing ? startEditClients : startClients)(operator);
    try {
      await (isEditing ? deployFirstVersion : setUp)(operator, random.fork("setup"));
      if ("countMax" in steps) await this.#improvise(random.fork("steps"), steps);
      else for (const step of steps) await this.#take(step, await operator.look());
      if (isEditing) {
        await checkAllDatabases(operator);
        await removeEverything(operator);
      } else if (!endsWithDisaster(this.#taken)) await tearDown(operator);
      return this.conclude(null);
    } catch (error) {
      if (!(error instanceof BrokenPromise)) throw error;
      await noteAuditLog(operator, this.#stepBeganAt);
      return this.conclude(error);
    } finally {
      await stopClients();
    }
  }

  conclude(broken: BrokenPromise | null): EpisodeResult {
    const { commandCount, books, projects, edits, requests, transcript } = this.#operator;
    const counts = {
      commands: commandCount,
      rows: [...books, ...Object.values(projects), edits].reduce(
        (sum, { ledger }) => sum + ledger.acknowledgedCount,
        0,
      ),
      requests: requests.judgedCount + requests.routes.judgedCount,
    };
    return {
      seed: this.#options.seed,
      steps: [...this.#taken],
      broken,
      transcript: [...transcript],
      counts,
    };
  }

  async #improvise(
    random: SimRandom,
    { countMax, durationMs }: { readonly countMax: number; readonly durationMs: number },
  ): Promise<void> {
    const operator = this.#operator;
    const { focus, hasDisaster, seed } = this.#options;
    const end = operator.site.now() + durationMs;
    // Most steps concern one stack, so that they build on each other.
    const favorite = random.pick(operator.books);
    const isSpread = operator.themes.has("teams");
    for (let count = 0; count < countMax && operator.site.now() < end; count++) {
      const book = random.chance(isSpread ? 400 : 900) ? favorite : random.pick(operator.books);
      const situation = { operator, book, state: await operator.look() };
      const weights = verbs.map((verb) =>
        verb.isFinal
          ? 0
          : weigh(verb, situation) * (focus && verb.theme === focus ? focusFactor : 1),
      );
      let point =
        (random.below(1_000_000) / 1_000_000) * weights.reduce((sum, weight) => sum + weight);
      const verb = verbs.find((_, index) => {
        point -= weights[index] ?? 0;
        return point < 0;
      });
      const step = {
        verb: verb?.name ?? "",
        stack: book.team.stack,
        seed: random.below(1_000_000),
      };
      await this.#take(step, situation.state);
    }
    if (!hasDisaster) return;
    const disasters = focus === "swarm-backups" ? [loseEverything] : disasterVerbs;
    const verb = disasters[seed % disasters.length]?.name ?? "";
    const step = { verb, stack: favorite.team.stack, seed: random.below(1_000_000) };
    await this.#take(step, await operator.look());
  }

  /** A replay looks at the swarm as often as the first run did, so that its timing is the same. */
  async #take(step: Step, state: SwarmState): Promise<void> {
    const operator = this.#operator;
    const verb = verbs.find(({ name }) => name === step.verb);
    const book = operator.books.find(({ team }) => team.stack === step.stack);
    if (verb === undefined || book === undefined) return;
    book.recordReleases(state);
    const situation = { operator, book, state };
    if (weigh(verb, situation) === 0) return;
    this.#taken.push(step);
    this.#stepBeganAt = operator.site.now();
    const random = createRandom(step.seed, step.verb);
    const user = random.chance(200) ? "root" : book.team.user;
    try {
      await verb.run({ ...situation, random, user, stack: step.stack });
    } catch (error) {
      const { onBroken } = this.#options;
      if (verb.isFinal) {
        if (!(error instanceof StepSkipped)) throw error;
        // The swarm was not ready for the disaster, so the episode ends as any other.
        this.#taken.pop();
      }
      const isHarmless =
        error instanceof BrokenPromise &&
        !lastingPromises.includes(error.promise) &&
        verb.theme !== "edits";
      if (isHarmless && onBroken !== undefined) {
        await noteAuditLog(operator, this.#stepBeganAt);
        onBroken(this.conclude(error));
      } else if (!(error instanceof StepSkipped)) throw error;
    }
    // A recovered swarm may have forgotten which messages it has sent.
    if (verb.isFinal) return;
    const after = await operator.look();
    operator.requests.check(after);
    await operator.deployments.check(operator, after);
    operator.alerts.check(operator.site.inbox);
    operator.runs.check();
  }
}

function weigh(verb: Verb, situation: Situation): number {
  const { themes, site } = situation.operator;
  if (verb.theme === undefined ? themes.has("edits") : !themes.has(verb.theme)) return 0;
  return verb.needsRealNodes && site.isSimulated ? 0 : verb.weight(situation);
}
