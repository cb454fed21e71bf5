/** Lists, runs and reports the checks of `script/release`. The first argument says which. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { print, runCommand, runMain } from "./command.ts";
import { listHostsParts } from "./inventory.ts";
import { computeKey, deriveSeed, listParts, type Part } from "./release-parts.ts";
import { type Attempt, describeAttempt, reportPart } from "./release-report.ts";
import { explainArguments, parseSeed, UsageError } from "./request.ts";

const folder = ".release";
const shownLinesMax = 30;

const git = (...args: string[]) =>
  execFileSync("git", args, { encoding: "utf8", maxBuffer: 1 << 26 }).trim();

class Checks {
  readonly parts: readonly Part[];
  readonly #commit = git("rev-parse", "HEAD");
  readonly #blobs = new Map<string, string>();
  readonly #seed: number | null;

  constructor(isExhaustive: boolean, seed: number | null) {
    this.#seed = seed;
    for (const entry of git("ls-tree", "-rz", this.#commit).split("\0").filter(Boolean)) {
      const [modeAndHash = "", path = ""] = entry.split("\t");
      this.#blobs.set(path, modeAndHash);
    }
    const paths = [...this.#blobs.keys()].filter((path) => /^cluster-tests\/.*\.ts$/.test(path));
    const sources = paths.filter((path) => existsSync(path));
    const servers = "cluster-tests/hosts/servers.hosts.ts";
    const others = sources.filter((path) => path.endsWith(".hosts.ts") && path !== servers);
    const layout = {
      clusterSources: new Map(sources.map((path) => [path, readFileSync(path, "utf8")])),
      serverParts: listHostsParts([servers]),
      otherHostsParts: listHostsParts(others),
    };
    this.parts = listParts(layout, isExhaustive);
  }

  #keyOf(part: Part): string {
    const hasArm64Node = part.name === "arm64" && Boolean(process.env["SHOAL_NODE_ARM64"]);
    return computeKey(part, this.#blobs, [process.version, `${this.#seed} ${hasArm64Node}`]);
  }

  #pathOf(part: Part): string {
    return join(folder, `${part.name}-${this.#keyOf(part)}`);
  }

  listAttempts(part: Part): readonly Attempt[] {
    const path = `${this.#pathOf(part)}.json`;
    return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : [];
  }

  hasPassed(part: Part): boolean {
    return this.listAttempts(part).at(-1)?.hasSucceeded === true;
  }

  async run(part: Part): Promise<void> {
    const earlier = this.listAttempts(part);
    const log = `${this.#pathOf(part)}-${earlier.length + 1}.log`;
    const seed = this.#seed ?? deriveSeed(this.#keyOf(part));
    const env = { SHOAL_TEST_SEED: String(seed), SHOAL_STRICT: "1" };
    this.#requireCommit();
    mkdirSync(folder, { recursive: true });
    print(`release: ${part.name}: ${part.command} > ${log}`);
    const outcome = await runCommand(["bash", "-ec", part.command], { env, log });
    this.#requireCommit();
    const attempt: Attempt = { ...outcome, seed, commit: this.#commit, log };
    writeFileSync(`${this.#pathOf(part)}.json`, JSON.stringify([...earlier, attempt]));
    if (!outcome.hasSucceeded) {
      print(readFileSync(log, "utf8").split("\n").slice(-shownLinesMax).join("\n"));
    }
    print(`release: ${part.name} ${describeAttempt(attempt)}`);
  }

  /** A result counts for committed files, so the checkout must have exactly those. */
  #requireCommit(): void {
    if (git("status", "--porcelain") === "" && git("rev-parse", "HEAD") === this.#commit) return;
    throw new UsageError(
      `the checkout differs from commit ${this.#commit.slice(0, 8)}: commit or stash the changes, and run this again`,
    );
  }
}

function list(checks: Checks): void {
  for (const part of checks.parts) {
    const last = checks.listAttempts(part).at(-1);
    const estimate = part.minutes === null ? "--exhaustive" : `about ${part.minutes} min`;
    const outcome = last?.hasSucceeded ? `passed, ${Math.ceil(last.seconds / 60)} min` : "FAILED";
    print(`${part.name.padEnd(22)}${(last ? outcome : estimate).padEnd(16)}${part.command}`);
  }
}

function report(checks: Checks, skipped: readonly string[]): void {
  for (const part of checks.parts) {
    const attempts = checks.listAttempts(part);
    const log = attempts.at(-1)?.log;
    const why = skipped.includes(part.name)
      ? "SKIPPED with --skip"
      : "not run without --exhaustive";
    if (log === undefined) print(`${part.name}: ${why}`);
    else print(reportPart(part.name, attempts, readFileSync(log, "utf8")).trimEnd());
  }
}

await runMain(async () => {
  const options = {
    exhaustive: { type: "boolean", default: false },
    seed: { type: "string" },
    skip: { type: "string", multiple: true },
  } as const;
  const { values, positionals } = explainArguments("script/release", () =>
    parseArgs({ options, allowPositionals: true }),
  );
  const [mode, ...names] = positionals;
  const skipped = values.skip ?? [];
  const checks = new Checks(values.exhaustive, parseSeed(values.seed));
  for (const name of [...names, ...skipped]) {
    if (checks.parts.some((part) => part.name === name)) continue;
    throw new UsageError(`there is no part named "${name}": see script/release --list`);
  }
  if (mode === "list") list(checks);
  if (mode === "report") report(checks, skipped);
  if (mode !== "check") return true;

  const isWanted = ({ name, minutes }: Part) =>
    names.length > 0 ? names.includes(name) : values.exhaustive || minutes !== null;
  const parts = checks.parts.filter((part) => isWanted(part) && !skipped.includes(part.name));
  for (const part of parts) {
    if (checks.hasPassed(part)) print(`release: ${part.name} has already passed with these files`);
    else await checks.run(part);
  }
  const failed = parts.filter((part) => !checks.hasPassed(part)).map(({ name }) => name);
  if (failed.length > 0) print(`shoal: these parts failed: ${failed.join(", ")}`);
  return failed.length === 0;
});
