/** Runs the jobs of a plan. Nothing runs twice. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { readCargoResults } from "./cargo-results.ts";
import { type CommandOptions, type Outcome, print, runCommand } from "./command.ts";
import type { Check, PlannedJob } from "./jobs.ts";
import type { Selection } from "./plan.ts";
import { type FileResult, failedFile, type VitestReport } from "./results.ts";
import { runInSandbox } from "./sandbox.ts";
import { bootsGuests, needsRegistries } from "./tiers.ts";

const cargoProfile = ["--profile", "tested", "--locked", "--quiet"];
const arm64Target = "aarch64-unknown-linux-gnu";
/** Each test has its own, shorter timeout. This one is for a job that hangs outside of its tests. */
const jobMsMax = { short: 1_800_000, sample: 3_600_000, long: 4 * 3_600_000 } as const;

/** A line of `cargo --message-format=json`. */
interface Artifact {
  readonly executable?: string | null;
  /** It has the form `URL#NAME@VERSION`. */
  readonly package_id: string;
  readonly manifest_path: string;
  readonly target: { readonly src_path: string };
  readonly profile: { readonly test: boolean };
}

export interface StepOptions {
  /** The directory for temporary files. */
  readonly folder: string;
  /** The Rust test programs of the plan. */
  readonly rustFiles: readonly Selection[];
  readonly isIsolated: boolean;
  readonly signal: AbortSignal;
}

export class Steps {
  readonly #options: StepOptions;
  #fileCount = 0;
  #rustPrograms: readonly Artifact[] | null = null;

  constructor(options: StepOptions) {
    this.#options = options;
  }

  /** Prints the output of a job when it has ended, so that jobs do not interrupt each other. */
  async run(job: PlannedJob): Promise<readonly FileResult[]> {
    if ("check" in job) return [await this.#runCheck(job.check)];
    if (job.kind === "native") return await this.#runRustProgram(job.files[0]);
    return await this.#runVitest(job.name, job.files);
  }

  #nameFile(): string {
    return join(this.#options.folder, String(this.#fileCount++));
  }

  /** Runs a command, and returns its output with the outcome. */
  async #capture(
    words: readonly string[],
    { usesHostNetwork = true, ...rest }: CommandOptions & { readonly usesHostNetwork?: boolean },
  ): Promise<Outcome & { readonly output: string }> {
    const { isIsolated, signal } = this.#options;
    const options = { timeoutMs: jobMsMax.short, ...rest, signal, log: this.#nameFile() };
    const outcome = await (isIsolated
      ? runInSandbox(words, { ...options, usesHostNetwork })
      : runCommand(words, options));
    return { ...outcome, output: readFileSync(options.log, "utf8") };
  }

  /** Runs files that have the same settings, one after another. */
  async #runVitest(
    name: string,
    files: readonly [Selection, ...Selection[]],
  ): Promise<readonly FileResult[]> {
    const [{ kind, filters, depth, mocksModules }] = files;
    const path = this.#nameFile();
    const words = [
      ...["node_modules/.bin/vitest", "run", "--project", kind, "--includeTaskLocation"],
      ...["--reporter=default", "--reporter=./script/runner/reporter.ts", "--no-cache"],
      ...(filters === undefined ? [] : ["--testNamePattern", filters.join("|")]),
      ...files.map((file) => resolve(file.path)),
    ];
    const env = {
      SHOAL_RESULTS_FILE: path,
      SHOAL_LONG_TESTS: depth === "short" ? "0" : "1",
      SHOAL_SAMPLED_TESTS: depth === "sample" ? "1" : "0",
      SHOAL_NATIVE_MODULES: mocksModules ? "0" : "1",
      SHOAL_TEST_BUILDS: this.#options.folder,
      VITEST_MAX_WORKERS: "1",
    };
    // Guests are shared with other checkouts, and their hours of tests must show progress.
    const outcome = bootsGuests(kind)
      ? { output: "", ...(await runCommand(words, { env })) }
      : await this.#capture(words, {
          env,
          timeoutMs: jobMsMax[depth],
          usesHostNetwork: kind !== "cluster" || needsRegistries(files[0]),
        });
    print(outcome.output + describe(name, outcome));
    const { files: results, strayErrors }: VitestReport = existsSync(path)
      ? JSON.parse(readFileSync(path, "utf8"))
      : { files: [], strayErrors: [] };
    const missing = files.filter((file) => results.every((result) => result.file !== file.path));
    if (missing.length > 0) {
      const end = outcome.output.trimEnd().split("\n").slice(-10).join("\n");
      return [...results, ...missing.map((file) => failedFile(file.path, `no result:\n${end}`))];
    }
    if (outcome.hasSucceeded || results.some(({ failures }) => failures.length > 0)) return results;
    const lines = ["it failed outside of the tests", ...strayErrors];
    return [...results, failedFile(name, lines.join("\n"))];
  }

  async #runCheck(name: Check): Promise<FileResult> {
    const cwd = "native";
    switch (name) {
      case "bundle":
        return await this.#check(name, ["node", "package/build.mjs", "dist/tested"]);
      case "tsc":
        return await this.#check(name, ["node_modules/.bin/tsc", "-p", "."]);
      case "biome":
        return await this.#check(name, ["node_modules/.bin/biome", "ci", "--colors=off", "."]);
      case "cargo fmt":
        return await this.#check(name, ["cargo", "fmt", "--check"], { cwd });
      case "cargo clippy": {
        const flags = [...cargoProfile, "--all-targets", "--", "-D", "warnings"];
        return await this.#check(name, ["cargo", "clippy", ...flags], { cwd });
      }
      case "cargo check":
        return await this.#checkArm64();
      case "cargo test --no-run":
        return await this.#compileRustTests();
    }
  }

  /** Compilers use every CPU and have no timers, so they yield to the tests. */
  async #check(
    name: Check,
    words: readonly string[],
    options: CommandOptions = {},
  ): Promise<FileResult & { readonly output: string }> {
    const { output, ...outcome } = await this.#capture(["nice", "-n", "3", ...words], options);
    const shown = outcome.hasSucceeded ? "" : output.replace(/^\{"reason":.*\n/gm, "");
    print(shown + describe(name, outcome));
    const failures = outcome.hasSucceeded ? [] : [{ name: "", message: `it printed:\n${shown}` }];
    return { file: name, seconds: outcome.seconds, passed: 0, failures, skips: [], output };
  }

  async #checkArm64(): Promise<FileResult> {
    const cwd = "native";
    const query = ["--print", "target-libdir", "--target", arm64Target];
    if (!existsSync(spawnSync("rustc", query, { cwd, encoding: "utf8" }).stdout?.trim() ?? "")) {
      const name = `cargo check for ${arm64Target}`;
      const skip = { name, reason: "missing", detail: `rustup target add ${arm64Target}` } as const;
      return { file: "native", seconds: 0, passed: 0, failures: [], skips: [skip] };
    }
    // A type check links nothing, so the C code of the ring crate needs no cross compiler. The
    // separate target directory keeps the empty results of these stand-ins away from real builds.
    const env = { CC_aarch64_unknown_linux_gnu: "true", AR_aarch64_unknown_linux_gnu: "true" };
    const target = ["--target", arm64Target, "--target-dir", "target/arm64-check"];
    const words = ["cargo", "check", "--locked", "--quiet", "-p", "shoal-core", ...target];
    return await this.#check("cargo check", words, { cwd, env });
  }

  /** Cargo always gets the whole workspace, because a part of it would compile other features. */
  async #compileRustTests(): Promise<FileResult> {
    const { rustFiles } = this.#options;
    const names = rustFiles.flatMap(({ path }) => /\/tests\/(\w+)/.exec(path)?.[1] ?? []);
    const words = [
      ...["cargo", "test", "--no-run", ...cargoProfile, "--message-format=json-render-diagnostics"],
      ...["--lib", "--bins", ...[...new Set(names)].flatMap((name) => ["--test", name])],
    ];
    const result = await this.#check("cargo test --no-run", words, { cwd: "native" });
    if (result.failures.length > 0) return result;
    this.#rustPrograms = (result.output.match(/^\{"reason":.*$/gm) ?? [])
      .map((line): Artifact => JSON.parse(line))
      .filter(({ executable, profile }) => executable && profile.test);
    return result;
  }

  /** Starts a program as `cargo test` does. A failed compilation is already among the failures. */
  async #runRustProgram({ path: file, filters = [] }: Selection): Promise<readonly FileResult[]> {
    if (this.#rustPrograms === null) return [];
    const program = this.#rustPrograms.find(
      ({ target }) => relative(".", target.src_path) === file,
    );
    if (!program?.executable) {
      return [failedFile(file, "Cargo built no test program from this file")];
    }
    const env = {
      CARGO_PKG_NAME: /(?<=#)[\w-]+(?=@)/.exec(program.package_id)?.[0] ?? "",
      SHOAL_CORE: resolve("native/target/release/shoal-core"),
    };
    const words = [program.executable, "--show-output", ...filters];
    const cwd = dirname(program.manifest_path);
    const { output, ...outcome } = await this.#capture(words, { cwd, env });
    const result = readCargoResults(output, outcome.hasSucceeded);
    print((result.failures.length > 0 ? omitPasses(output) : "") + describe(file, outcome));
    return [{ file, seconds: outcome.seconds, ...result }];
  }
}

function describe(name: string, { hasSucceeded, seconds }: Outcome): string {
  return `== ${name}: ${hasSucceeded ? "ok" : "FAILED"} in ${seconds.toFixed(1)} s`;
}

function omitPasses(output: string): string {
  return output.replace(/^test \S+ \.\.\. ok\n/gm, "").replace(/^successes:\n( {4}\S+\n)+/gm, "");
}
