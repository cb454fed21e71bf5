// Runs the kinds of tests one after the other, shows what they print, and adds up what they counted.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { isExpectedSkip, readCargoResults } from "../dist/conformance/cargo-results.js";

// Unit, simulator and Rust tests run once. A file of cluster tests that failed runs once more, alone and with the same seed, because a
// process may start late on a busy machine. If it passes then, it is listed as unsteady. More than this many fail the run.
const unsteadyMax = 3;

const kind = process.argv[2] ?? "all";
process.env.SHOAL_TEST_SEED ??= String(Math.floor(Math.random() * 1e9));
const sum = { passed: 0, failed: 0, skipped: 0 };
const broken = [];
const unsteady = [];
/** Rust tests that could not run on this machine. */
const skips = [];
/** The number of skipped TypeScript tests by reason. */
const skipCounts = new Map();
/** Skipped TypeScript tests whose reason conformance/test-skips.ts does not list. */
const unlistedSkips = [];
/** Each failed test with the first line of why: repeated at the end, as the output above is long. */
const failures = [];

/** Runs a command and tells how long it took; shows what it prints. With `keep` the caller gets the output, and it is shown only after a failure. */
function run(name, command, args, { keep = false, ...options } = {}) {
  process.stdout.write(`\n== ${name}\n`);
  const started = process.hrtime.bigint();
  const output = keep ? "pipe" : "inherit";
  const result = spawnSync(command, args, { stdio: ["ignore", output, output], encoding: "utf8", maxBuffer: 1 << 28, ...options });
  if (keep && result.status !== 0) {
    process.stdout.write(result.stdout ?? "");
    process.stderr.write(result.stderr ?? "");
  }
  const seconds = Number(process.hrtime.bigint() - started) / 1e9;
  process.stdout.write(`== ${name}: ${result.status === 0 ? "ok" : "FAILED"} in ${seconds.toFixed(1)} s\n`);
  return result;
}

/**
 * Starts commands that only compile or lint, one after the other and at the lowest priority. They use the processor time that the
 * tests leave idle. Returns a function that waits for them and reports their results.
 */
function startChecks(checks) {
  const folder = mkdtempSync(join(tmpdir(), "shoal-test-"));
  const quote = (word) => `'${word.replaceAll("'", "'\\''")}'`;
  const lines = checks.map(({ words, cwd = "." }, index) => {
    const path = quote(join(folder, String(index)));
    return `(cd ${cwd} && ${words.map(quote).join(" ")}) >${path}.log 2>&1 && touch ${path}.ok`;
  });
  const exit = once(spawn("nice", ["-n", "19", "sh", "-c", lines.join("\n")], { stdio: "ignore" }), "exit");
  return async () => {
    await exit;
    for (const [index, { name }] of checks.entries()) {
      const isOk = existsSync(join(folder, `${index}.ok`));
      process.stdout.write(`\n== ${name}\n${readFileSync(join(folder, `${index}.log`), "utf8")}== ${name}: ${isOk ? "ok" : "FAILED"}\n`);
      if (!isOk) broken.push(name);
    }
    rmSync(folder, { recursive: true, force: true });
  };
}

function add({ passed, failed, skipped }) {
  sum.passed += passed;
  sum.failed += failed;
  sum.skipped += skipped;
}

/** Runs each failed group once more; whether all of them passed. */
function again(groups, runGroup) {
  const still = groups.filter((group) => {
    const { status, counts } = runGroup(group);
    if (status !== 0 || counts.failed > 0 || counts.passed === 0) return true;
    unsteady.push(group);
    return false;
  });
  return still.length === 0;
}

const firstLine = (text = "") => text.split("\n", 1)[0];

function vitestOnce(name, args) {
  const folder = mkdtempSync(join(tmpdir(), "shoal-test-"));
  const file = join(folder, "result.json");
  const skipsFile = join(folder, "skips.json");
  const reporters = ["default", "json", "./conformance/skip-reporter.ts"].map((reporter) => `--reporter=${reporter}`);
  const { status } = run(name, "node_modules/.bin/vitest", ["run", ...args, "--includeTaskLocation", ...reporters, `--outputFile.json=${file}`], {
    env: { ...process.env, SHOAL_SKIPS_FILE: skipsFile },
  });
  try {
    const result = JSON.parse(readFileSync(file, "utf8"));
    const counts = { passed: result.numPassedTests, failed: result.numFailedTests, skipped: result.numPendingTests + result.numTodoTests };
    const failed = result.testResults.filter((one) => one.status === "failed");
    const groups = failed.map((one) => relative(process.cwd(), one.name));
    for (const [index, file] of failed.entries()) {
      const tests = file.assertionResults.filter((one) => one.status === "failed");
      if (tests.length === 0) failures.push(`${groups[index]}: ${firstLine(file.message)}`);
      for (const test of tests) failures.push(`${groups[index]}: ${test.fullName}: ${firstLine(test.failureMessages[0])}`);
    }
    // A name pattern skips the tests that were not asked for.
    const skipped = args.includes("--testNamePattern") ? [] : JSON.parse(readFileSync(skipsFile, "utf8"));
    for (const { name: test, reason } of skipped) {
      if (reason === null) unlistedSkips.push(test);
      else skipCounts.set(reason, (skipCounts.get(reason) ?? 0) + 1);
    }
    return { status, counts, groups };
  } catch (error) {
    process.stdout.write(`${name} wrote no result: ${error}\n`);
    return { status: 1, counts: { passed: 0, failed: 0, skipped: 0 }, groups: [] };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function vitest(project, args = []) {
  const name = `vitest ${project}`;
  const first = vitestOnce(name, ["--project", project, ...args]);
  const { passed, failed, skipped } = first.counts;
  if (passed + failed + skipped === 0) broken.push(`${name} found no test`);
  const mended =
    project === "cluster" && first.status !== 0 && first.groups.length > 0 && first.groups.length <= unsteadyMax &&
    again(first.groups, (file) => vitestOnce(`${name}, again: ${file}`, ["--project", project, file]));
  add(mended ? { passed: passed + failed, failed: 0, skipped } : first.counts);
  if (first.status !== 0 && !mended) broken.push(name);
}

// Without documentation tests, of which there are none: rustdoc reads each crate to find that out.
const cargoTest = ["test", "--profile", "tested", "--locked", "--quiet", "--no-fail-fast", "--lib", "--bins", "--tests"];

function cargoTests() {
  const result = run("cargo test", "cargo", [...cargoTest, "--", "--show-output"], {
    cwd: "native",
    keep: true,
    env: { ...process.env, SHOAL_CORE: join(process.cwd(), "native/target/release/shoal-core") },
  });
  const output = result.stdout ?? "";
  const results = readCargoResults(output);
  process.stdout.write(`cargo test: ${results.passed} tests passed, ${results.failed} failed, ${results.skipped} skipped\n`);
  add(results);
  skips.push(...results.skips);
  for (const skip of results.skips) if (!isExpectedSkip(skip)) broken.push(`${skip.name} could not run`);
  if (result.status === 0) return;
  broken.push("cargo test");
  for (const [, test, why] of output.matchAll(/^thread '([^']+)'[^\n]* panicked at ([^\n]+)/gm)) failures.push(`cargo test: ${test}: ${why}`);
}

/** Returns the type check of the core for arm64, if Rust's standard library for that target is installed. */
function listArm64Checks() {
  const target = "aarch64-unknown-linux-gnu";
  const name = `cargo check for ${target}`;
  const library = spawnSync("rustc", ["--print", "target-libdir", "--target", target], { cwd: "native", encoding: "utf8" });
  if (library.status !== 0 || !existsSync(library.stdout.trim())) {
    skips.push({ name, reason: `the target is not installed; run "rustup target add ${target}"` });
    sum.skipped += 1;
    return [];
  }
  // A type check links nothing, so the C code of the ring crate needs no cross compiler. The separate target directory keeps the
  // empty results of these stand-ins away from real cross builds.
  const env = ["env", "CC_aarch64_unknown_linux_gnu=true", "AR_aarch64_unknown_linux_gnu=true"];
  const words = [...env, "cargo", "check", "--locked", "--quiet", "-p", "shoal-core", "--target", target, "--target-dir", "target/arm64-check"];
  return [{ name, words, cwd: "native" }];
}

const wants = (name) => kind === "all" || kind === name;
const checks = [];
if (wants("unit")) {
  checks.push({ name: "biome", words: ["node_modules/.bin/biome", "ci", "."] }, { name: "tsc", words: ["node_modules/.bin/tsc", "-p", "."] });
}
if (wants("native")) {
  const cargo = (name, ...args) => ({ name, words: ["cargo", ...args], cwd: "native" });
  checks.push(
    cargo("cargo fmt", "fmt", "--check"),
    cargo("cargo clippy", "clippy", "--profile", "tested", "--locked", "--quiet", "--all-targets", "--", "-D", "warnings"),
    ...listArm64Checks(),
    cargo("cargo test --no-run", ...cargoTest, "--no-run"),
  );
}
const finishChecks = startChecks(checks);
if (wants("unit")) vitest("unit");
if (wants("sim")) vitest("sim");
if (wants("cluster")) vitest("cluster", process.argv.slice(3).map((folder) => `cluster-tests/${folder}/`));
await finishChecks();
if (wants("native")) cargoTests();
// Minutes on a box whose kernel runs guests, and many more where processors are emulated: only when it is asked for.
if (kind === "vm" || kind === "arm64") vitest(kind);
if (kind === "hosts") {
  const parts = process.argv.slice(3);
  vitest("hosts", parts.length === 0 ? [] : ["--testNamePattern", `^(${parts.join("|")}): `]);
}

if (sum.passed === 0) broken.push("no test ran");
if (unsteady.length > unsteadyMax) broken.push(`${unsteady.length} groups of tests are unsteady`);
if (skips.length > 0) process.stdout.write(`\nskipped Rust tests:\n${skips.map(({ name, reason }) => `  ${name}: ${reason}\n`).join("")}`);
if (skipCounts.size > 0) process.stdout.write(`\nskipped TypeScript tests:\n${[...skipCounts].map(([reason, count]) => `  ${count} because ${reason}\n`).join("")}`);
if (unlistedSkips.length > 0) {
  process.stdout.write(`\nskipped for a reason that conformance/test-skips.ts does not list:\n${unlistedSkips.map((test) => `  ${test}\n`).join("")}`);
  broken.push(`${unlistedSkips.length} tests were skipped without a listed reason`);
}
if (failures.length > 0) process.stdout.write(`\nfailed at least once (SHOAL_TEST_SEED=${process.env.SHOAL_TEST_SEED}):\n${failures.map((one) => `  ${one}\n`).join("")}`);
for (const group of unsteady) process.stdout.write(`\nunsteady: ${group} failed and then passed when it ran again with the same seed\n`);
if (broken.length > 0) process.stdout.write(`\nred: ${broken.join("; ")}\n`);
const log = process.env.SHOAL_TEST_LOG;
if (log && (broken.length > 0 || failures.length > 0)) process.stdout.write(`\nthe log of this run is kept in ${log}\n`);
process.stdout.write(`\n${sum.passed} passed, ${Math.max(sum.failed, broken.length > 0 ? 1 : 0)} failed, ${sum.skipped} skipped\n`);
process.exitCode = broken.length > 0 || sum.failed > 0 ? 1 : 0;
