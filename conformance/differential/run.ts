/** The differential tester: runs a range of seeds, then shrinks and prints the unlisted differences. */
import { getDockerd } from "../../cluster-tests/lib/dockerd.ts";
import { missingFor } from "../clients/engines.ts";
import { scriptOf } from "./fixtures.ts";
import { generate } from "./generate.ts";
import { type Finding, Pair } from "./pair.ts";
import { getSharedApiVersion } from "./peer.ts";
import type { Difference } from "./rules.ts";
import type { Scenario } from "./scenario.ts";
import { shrink } from "./shrink.ts";

export interface Settings {
  readonly from: number;
  readonly seeds: number;
  /** The number of engine pairs that run seeds in parallel. */
  readonly jobs: number;
  /** The number of failing seeds to shrink. Later ones are printed in full. */
  readonly shrinkMax: number;
  /** Ends the run after the current scenarios, so that the engines are removed. */
  readonly interrupt?: AbortSignal;
}

export interface Summary {
  readonly seeds: number;
  readonly steps: number;
  /** Seeds with an unlisted difference. */
  readonly failed: readonly number[];
  /** Seeds with a difference that did not occur again when the seed was repeated. */
  readonly unrepeatable: readonly number[];
}

type Print = (line: string) => void;

/**
 * dockerd has its own races, so a difference counts only if it recurs within this many repetitions.
 */
const repetitionsMax = 2;
const shrinkMsMax = 180_000;
const valueLengthMax = 300;
const progressEvery = 10;

function describe(finding: Finding): string[] {
  const shown = (value: string): string => JSON.stringify(value.slice(0, valueLengthMax));
  const line = ({ key, shoal, dockerd }: Difference): string =>
    `  ${key}: Shoal ${shown(shoal)}, dockerd ${shown(dockerd)}`;
  const errors = (["shoal", "dockerd"] as const)
    .filter((name) => finding[name].code !== 0)
    .map((name) => `  (${name} printed ${shown(finding[name].err || finding[name].out)})`);
  return [...finding.differences.map(line), ...errors];
}

/** Returns the finding in the scenario's last step if it has the same key and, for exit codes, the same values. */
async function reproduce(
  pair: Pair,
  scenario: Scenario,
  wanted: Difference,
): Promise<Finding | null> {
  const isSame = ({ key, shoal, dockerd }: Difference): boolean =>
    key === wanted.key &&
    (key !== "exit" || (shoal === wanted.shoal && dockerd === wanted.dockerd));
  const last = (await pair.run(scenario)).findings.at(-1);
  return last?.stepIndex === scenario.steps.length - 1 && last.differences.some(isSame)
    ? last
    : null;
}

function upTo(scenario: Scenario, finding: Finding): Scenario {
  return { ...scenario, steps: scenario.steps.slice(0, finding.stepIndex + 1) };
}

/** Returns the first finding that occurs again when the scenario is repeated. */
async function confirm(
  pair: Pair,
  scenario: Scenario,
  findings: readonly Finding[],
): Promise<Finding | null> {
  const seen = new Set<string>();
  const keysOf = ({ stepIndex, differences }: Finding): string[] =>
    differences.map(({ key }) => `${stepIndex} ${key}`);
  let latest = findings;
  for (let repetition = 0; repetition < repetitionsMax; repetition++) {
    for (const key of latest.flatMap(keysOf)) seen.add(key);
    latest = (await pair.run(scenario)).findings;
    const again = latest.find((finding) => keysOf(finding).some((key) => seen.has(key)));
    if (again !== undefined) return again;
  }
  return null;
}

async function minimize(
  pair: Pair,
  scenario: Scenario,
  finding: Finding,
  interrupt: AbortSignal | undefined,
): Promise<[Scenario, Finding]> {
  const [wanted] = finding.differences;
  if (wanted === undefined) return [scenario, finding];
  const deadline = performance.now() + shrinkMsMax;
  let smallest = finding;
  const shrunk = await shrink(scenario, wanted.key, async (candidate) => {
    const found =
      performance.now() < deadline && !interrupt?.aborted
        ? await reproduce(pair, candidate, wanted)
        : null;
    smallest = found ?? smallest;
    return found !== null;
  });
  return [shrunk, smallest];
}

function report(title: string, scenario: Scenario, finding: Finding): string {
  const script = scriptOf(scenario, getSharedApiVersion()).map((line) => `    ${line}`);
  return [title, ...script, "  The last command differs:", ...describe(finding)].join("\n");
}

export async function runDifferential(settings: Settings, print: Print): Promise<Summary> {
  const missing = missingFor("dockerd");
  if (missing !== null) throw new Error(`cannot compare with dockerd: ${missing}`);
  print(`Comparing with dockerd ${getDockerd().version} (${getDockerd().path})`);
  const started = performance.now();
  const queue = Array.from({ length: settings.seeds }, (_, index) => settings.from + index);
  const summary = { seeds: 0, steps: 0, failed: [] as number[], unrepeatable: [] as number[] };
  settings.interrupt?.addEventListener("abort", () => queue.splice(0));
  const progress = (): string =>
    `${summary.seeds} of ${settings.seeds} seeds, ${summary.steps} commands, ${summary.failed.length} seeds with an unlisted difference, ${summary.unrepeatable.length} not repeatable, ${Math.round((performance.now() - started) / 1000)} s`;

  const runSeed = async (pair: Pair, seed: number): Promise<void> => {
    const scenario = generate(seed);
    const { findings, steps } = await pair.run(scenario);
    summary.steps += steps;
    const [first] = findings;
    // Ctrl-C also interrupts the scenario's commands, so their results are meaningless.
    if (first === undefined || settings.interrupt?.aborted) return;
    const finding = await confirm(pair, scenario, findings);
    if (finding === null) {
      summary.unrepeatable.push(seed);
      return print(
        report(
          `seed ${seed}: a difference occurred once in ${repetitionsMax + 1} runs`,
          upTo(scenario, first),
          first,
        ),
      );
    }
    summary.failed.push(seed);
    const failing = upTo(scenario, finding);
    const [shown, last] =
      summary.failed.length <= settings.shrinkMax
        ? await minimize(pair, failing, finding, settings.interrupt)
        : [failing, finding];
    print(
      report(
        `seed ${seed}: UNLISTED DIFFERENCE (repeat with --from ${seed} --seeds 1)`,
        shown,
        last,
      ),
    );
  };

  const work = async (): Promise<void> => {
    const pair = new Pair();
    try {
      for (let seed = queue.shift(); seed !== undefined; seed = queue.shift()) {
        await runSeed(pair, seed).catch(async (error: unknown) => {
          // An engine that cannot be reset or restarted fails the seed. The next seed gets new engines.
          if (!summary.failed.includes(seed)) summary.failed.push(seed);
          print(`seed ${seed}: FAILED: ${String(error)}`);
          await pair.destroy();
        });
        summary.seeds += 1;
        if (summary.seeds % progressEvery === 0 && summary.seeds < settings.seeds)
          print(progress());
      }
    } finally {
      await pair.destroy();
    }
  };
  await Promise.all(Array.from({ length: settings.jobs }, work));
  print(progress());
  return summary;
}
