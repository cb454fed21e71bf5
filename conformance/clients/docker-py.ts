/**
 * Runs the unmodified integration tests of the Docker SDK for Python against a Shoal node and
 * against dockerd.
 */
import { cp, mkdtemp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { run } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { type EngineName, engineNames, missingFor, startEngine, tcpHost } from "./engines.ts";

/** The last release on PyPI whose archive includes the tests. */
const testsVersion = "7.0.0";
/** The latest API version of Debian's dockerd, so that both engines receive the same requests. */
const apiVersion = "1.41";
/**
 * The library is newer than its tests, because the previous version does not work with current
 * `requests`.
 */
const packages = ["docker[ssh,websockets]==7.1.0", "pytest==7.4.2", "pytest-timeout"];
/** The container and exec tests. */
const containerTests = [
  "api_container_test.py",
  "api_exec_test.py",
  "api_healthcheck_test.py",
  "models_containers_test.py",
  "regression_test.py",
];
/** Tests that contact Docker Hub, another web server or an unreachable address. */
const outsideTests = [
  "test_build_streaming",
  "test_build_from_stringio",
  "ConnectionTimeoutTest",
  "PullImageTest",
  "test_get_load_image",
  "test_prune_images",
  "InspectDistributionTest",
  "PluginTest",
  "test_run_with_image_that_does_not_exist",
  "(ImageCollectionTest and (test_list or test_pull))",
  "test_tag_and_remove",
];
/** The timeouts for one test and for all tests, in seconds. */
const testSecondsMax = 60;
const allSecondsMax = 3_600;

type Outcomes = ReadonlyMap<string, string>;

/**
 * Runs the tests and prints the results. Returns true if every test that passes with dockerd also
 * passes with Shoal.
 */
export async function runDockerPy(say: (line: string) => void, all: boolean): Promise<boolean> {
  const folder = await mkdtemp("/var/tmp/shoal-docker-py-");
  try {
    const problem = await install(folder);
    if (problem !== null) {
      say(`docker-py: SKIPPED, NOTHING WAS TESTED: ${problem}`);
      return true;
    }
    const found = new Map<EngineName, Outcomes>();
    // Test both engines concurrently, because the tests spend most of their time waiting.
    const runs = engineNames.map(async (name) => {
      const missing = missingFor(name);
      if (missing !== null) return say(`${name}: SKIPPED: ${missing}`);
      const outcomes = await testsWith(name, folder, all);
      found.set(name, outcomes);
      say(`${name}: ${countOf(outcomes, "PASSED")} passed, ${failuresOf(outcomes).length} failed`);
    });
    await Promise.allSettled(runs);
    await Promise.all(runs);
    return compare(found, say);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Installs the tests into `folder`. Returns the reason if that fails, and otherwise null. */
async function install(folder: string): Promise<string | null> {
  const download = ["--no-deps", "--no-binary", "docker", "-d", folder, `docker==${testsVersion}`];
  const steps: readonly (readonly [string, readonly string[]])[] = [
    ["python3", ["-m", "pip", "download", "-q", ...download]],
    ["python3", ["-m", "venv", join(folder, "python")]],
    [join(folder, "python/bin/pip"), ["install", "-q", ...packages]],
    ["tar", ["-xf", join(folder, `docker-${testsVersion}.tar.gz`), "-C", folder]],
    // Remove the bundled library, which would shadow the installed one.
    ["rm", ["-r", join(folder, `docker-${testsVersion}/docker`)]],
  ];
  for (const [command, args] of steps) {
    const { code, out, err } = await run(command, args, { timeoutMs: 300_000 });
    if (code !== 0) return `${command} ${args.slice(0, 3).join(" ")}: ${(err || out).trim()}`;
  }
  return null;
}

async function testsWith(name: EngineName, folder: string, all: boolean): Promise<Outcomes> {
  const node = await startEngine(name);
  try {
    return await pytest(node, folder, all);
  } finally {
    await node.destroy();
  }
}

async function pytest(node: LoneNode, folder: string, all: boolean): Promise<Outcomes> {
  // Each engine gets its own copy, because the context tests leave files that break their next run.
  const tests = join(folder, node.name);
  await cp(join(folder, `docker-${testsVersion}`), tests, { recursive: true });
  const files = all
    ? (await readdir(join(tests, "tests/integration"))).filter((file) => file.endsWith("_test.py"))
    : containerTests;
  const home = await mkdtemp(join(folder, "home-"));
  const args = [
    ...["-m", "pytest", "-p", "no:cacheprovider", "-q", "-rA", "--tb=no"],
    ...["--timeout", String(testSecondsMax), "-k", `not (${outsideTests.join(" or ")})`],
    ...files.map((file) => `tests/integration/${file}`),
  ];
  const { out, err } = await run(
    "nsenter",
    node.enter(
      ...["env", "-C", tests, `HOME=${home}`, `DOCKER_HOST=${tcpHost}`],
      `DOCKER_TEST_API_VERSION=${apiVersion}`,
      ...[join(folder, "python/bin/python"), ...args],
    ),
    { timeoutMs: allSecondsMax * 1_000 },
  );
  const lines = out.matchAll(/^(PASSED|FAILED|ERROR|XPASS|XFAIL) tests\/integration\/(\S+)/gm);
  const outcomes = new Map([...lines].map(([, outcome = "", test = ""]) => [test, outcome]));
  if (outcomes.size === 0) throw new Error(`pytest ran no test: ${out}${err}`);
  return outcomes;
}

function countOf(outcomes: Outcomes, wanted: string): number {
  return [...outcomes.values()].filter((outcome) => outcome === wanted).length;
}

function failuresOf(outcomes: Outcomes): readonly string[] {
  return [...outcomes].flatMap(([test, outcome]) =>
    outcome === "FAILED" || outcome === "ERROR" ? [test] : [],
  );
}

function compare(found: ReadonlyMap<EngineName, Outcomes>, say: (line: string) => void): boolean {
  const ours = found.get("shoal") ?? new Map();
  const theirs = found.get("dockerd");
  const failed = failuresOf(ours);
  const differ = failed.filter((test) => theirs === undefined || theirs.get(test) === "PASSED");
  for (const test of differ) say(`  only shoal fails: ${test}`);
  for (const test of theirs === undefined ? [] : failuresOf(theirs)) {
    say(`  ${failed.includes(test) ? "both fail" : "only dockerd fails"}: ${test}`);
  }
  return differ.length === 0;
}
