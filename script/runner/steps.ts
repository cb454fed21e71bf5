/** Runs the checks and the tests of a plan. Nothing runs twice. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { readCargoResults } from "./cargo-results.ts";
import { type CommandOptions, type Outcome, print, runCommand } from "./command.ts";
import type { Plan, Selection } from "./plan.ts";
import { type FileResult, failedFile, type VitestReport } from "./results.ts";
import type { Kind } from "./tiers.ts";

const vitestKinds: readonly Kind[] = ["unit", "sim", "cluster", "vm", "arm64", "hosts"];
const cargoProfile = ["--profile", "tested", "--locked", "--quiet"];
const arm64Target = "aarch64-unknown-linux-gnu";
const rustProgramMsMax = 1_800_000;

/** A line of `cargo --message-format=json`. */
interface Artifact {
  readonly executable?: string | null;
  /** It has the form `URL#NAME@VERSION`. */
  readonly package_id: string;
  readonly manifest_path: string;
  readonly target: { readonly src_path: string };
  readonly profile: { readonly test: boolean };
}

export class Steps {
  readonly #results: FileResult[] = [];
  readonly #folder: string;
  #fileCount = 0;
  /** The output of the background commands, which must not interrupt that of the tests. */
  readonly #backgroundOutput: string[] = [];

  /** `folder` holds the temporary files. */
  constructor(folder: string) {
    this.#folder = folder;
  }

  /**
   * Compilers and linters run in the background at the lowest priority, in the CPU time that
   * the tests leave idle.
   */
  async run({ files, checks }: Plan): Promise<readonly FileResult[]> {
    const rustFiles = files.filter(({ kind }) => kind === "native");
    const compiled =
      rustFiles.length > 0 ? this.#compileRustTests(rustFiles) : Promise.resolve(null);
    const checked = compiled.then(async () => {
      if (checks.includes("typescript")) await this.#checkTypeScript();
      if (checks.includes("rust")) await this.#checkRust();
    });
    for (const kind of vitestKinds) {
      const ofKind = files.filter((file) => file.kind === kind);
      await this.#runVitest(ofKind.filter(({ filters }) => filters === undefined));
      await this.#runVitest(ofKind.filter(({ filters }) => filters !== undefined));
    }
    const programs = await compiled;
    if (programs !== null) await this.#runRustTests(rustFiles, programs);
    await checked;
    for (const text of this.#backgroundOutput) print(text);
    return this.#results;
  }

  #nameFile(): string {
    return join(this.#folder, String(this.#fileCount++));
  }

  /** Runs files of one kind that have the same filters. */
  async #runVitest(files: readonly Selection[]): Promise<void> {
    if (files[0] === undefined) return;
    const { kind, filters } = files[0];
    const [name, path] = [`vitest ${kind}`, this.#nameFile()];
    print(`\n== ${name}`);
    const outcome = await runCommand(
      [
        ...["node_modules/.bin/vitest", "run", "--project", kind, "--includeTaskLocation"],
        ...["--reporter=default", "--reporter=./script/runner/reporter.ts"],
        ...(filters === undefined ? [] : ["--testNamePattern", filters.join("|")]),
        ...files.map((file) => resolve(file.path)),
      ],
      { env: { SHOAL_RESULTS_FILE: path } },
    );
    print(describe(name, outcome));
    const { files: results, strayErrors }: VitestReport = existsSync(path)
      ? JSON.parse(readFileSync(path, "utf8"))
      : { files: [], strayErrors: [] };
    this.#results.push(...results);
    if (results.length !== files.length) {
      this.#results.push(failedFile(name, `${results.length} of ${files.length} files ran`));
    } else if (!outcome.hasSucceeded && results.every(({ failures }) => failures.length === 0)) {
      const lines = ["it failed outside of the tests", ...strayErrors];
      this.#results.push(failedFile(name, lines.join("\n")));
    }
  }

  /** Returns the output of a background command, or null if it failed. */
  async #check(name: string, words: string[], options?: CommandOptions): Promise<string | null> {
    const log = this.#nameFile();
    const outcome = await runCommand(["nice", "-n", "19", ...words], { ...options, log });
    const output = readFileSync(log, "utf8");
    const shown = outcome.hasSucceeded ? "" : output.replace(/^\{"reason":.*\n/gm, "");
    this.#backgroundOutput.push(shown + describe(name, outcome));
    if (!outcome.hasSucceeded) this.#results.push(failedFile(name, `it printed:\n${shown}`));
    return outcome.hasSucceeded ? output : null;
  }

  async #checkTypeScript(): Promise<void> {
    await this.#check("tsc", ["node_modules/.bin/tsc", "-p", "."]);
    await this.#check("biome", ["node_modules/.bin/biome", "ci", "--colors=off", "."]);
  }

  async #checkRust(): Promise<void> {
    const cwd = "native";
    await this.#check("cargo fmt", ["cargo", "fmt", "--check"], { cwd });
    const clippy = ["cargo", "clippy", ...cargoProfile, "--all-targets", "--", "-D", "warnings"];
    await this.#check("cargo clippy", clippy, { cwd });
    const name = `cargo check for ${arm64Target}`;
    const query = ["--print", "target-libdir", "--target", arm64Target];
    if (!existsSync(spawnSync("rustc", query, { cwd, encoding: "utf8" }).stdout?.trim() ?? "")) {
      const skip = { name, reason: "missing", detail: `rustup target add ${arm64Target}` } as const;
      this.#results.push({ file: "native", seconds: 0, passed: 0, failures: [], skips: [skip] });
      return;
    }
    // A type check links nothing, so the C code of the ring crate needs no cross compiler. The
    // separate target directory keeps the empty results of these stand-ins away from real builds.
    const env = { CC_aarch64_unknown_linux_gnu: "true", AR_aarch64_unknown_linux_gnu: "true" };
    const target = ["--target", arm64Target, "--target-dir", "target/arm64-check"];
    const words = ["cargo", "check", "--locked", "--quiet", "-p", "shoal-core", ...target];
    await this.#check(name, words, { cwd, env });
  }

  /** Cargo always gets the whole workspace, because a part of it would compile other features. */
  async #compileRustTests(files: readonly Selection[]): Promise<readonly Artifact[] | null> {
    const names = files.flatMap(({ path }) => /\/tests\/(\w+)/.exec(path)?.[1] ?? []);
    const words = [
      ...["cargo", "test", "--no-run", ...cargoProfile, "--message-format=json-render-diagnostics"],
      ...["--lib", "--bins", ...[...new Set(names)].flatMap((name) => ["--test", name])],
    ];
    const output = await this.#check("cargo test --no-run", words, { cwd: "native" });
    if (output === null) return null;
    const artifacts: Artifact[] = (output.match(/^\{"reason":.*$/gm) ?? []).map((line) =>
      JSON.parse(line),
    );
    return artifacts.filter(({ executable, profile }) => executable && profile.test);
  }

  /** Starts the programs as `cargo test` does, but one by one, to have a result for each. */
  async #runRustTests(files: readonly Selection[], programs: readonly Artifact[]): Promise<void> {
    print("\n== Rust tests");
    for (const { path: file, filters = [] } of files) {
      const program = programs.find(({ target }) => relative(".", target.src_path) === file);
      if (!program?.executable) {
        this.#results.push(failedFile(file, "Cargo built no test program from this file"));
        continue;
      }
      const [cwd, log] = [dirname(program.manifest_path), this.#nameFile()];
      const env = {
        CARGO_PKG_NAME: /(?<=#)[\w-]+(?=@)/.exec(program.package_id)?.[0] ?? "",
        SHOAL_CORE: resolve("native/target/release/shoal-core"),
      };
      const words = [program.executable, "--show-output", ...filters];
      const outcome = await runCommand(words, { cwd, env, log, timeoutMs: rustProgramMsMax });
      const output = readFileSync(log, "utf8");
      const result = readCargoResults(output, outcome.hasSucceeded);
      print((result.failures.length > 0 ? omitPasses(output) : "") + describe(file, outcome));
      this.#results.push({ file, seconds: outcome.seconds, ...result });
    }
  }
}

function describe(name: string, { hasSucceeded, seconds }: Outcome): string {
  return `== ${name}: ${hasSucceeded ? "ok" : "FAILED"} in ${seconds.toFixed(1)} s`;
}

function omitPasses(output: string): string {
  return output.replace(/^test \S+ \.\.\. ok\n/gm, "").replace(/^successes:\n( {4}\S+\n)+/gm, "");
}
