/** Runs the OCI distribution specification's conformance suite against a node's registry. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { run } from "../../cluster-tests/lib/command.ts";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";

const source =
  "github.com/opencontainers/distribution-spec/conformance@v0.0.0-20260831232431-97274622c111";
/** The directory in which the suite is built once and reused. */
const folder = "/var/tmp/dist-conformance";
const program = join(folder, "conformance");
const address = "127.0.0.1:5000";
const buildMsMax = 600_000;
const runMsMax = 300_000;

/**
 * Runs the suite with its default settings and prints the results. Returns true if nothing fails.
 */
export async function runRegistry(say: (line: string) => void): Promise<boolean> {
  const problem = existsSync(program) ? null : await build();
  if (problem !== null) {
    say(`registry: SKIPPED, NOTHING WAS TESTED: ${problem}`);
    return true;
  }
  const node = await LoneNode.create("registry");
  try {
    await node.start("--registry", address);
    const results = join(node.folder, "results");
    const settings = { OCI_REGISTRY: address, OCI_TLS: "disabled", OCI_RESULTS_DIR: results };
    const command = node.enter(program);
    const { code, out, err } = await run("nsenter", command, {
      env: settings,
      timeoutMs: runMsMax,
    });
    const junit = await readFile(join(results, "junit.xml"), "utf8").catch(() => "");
    const [suites = ""] = /<testsuites[^>]*>/.exec(junit) ?? [];
    const count = (name: string) => new RegExp(` ${name}="(\\d+)"`).exec(suites)?.[1] ?? "0";
    const failed = out.split("\n").filter((line) => /: +(?:FAIL|Error)$/.test(line));
    for (const line of [...failed, err.trim()].filter(Boolean)) say(line);
    say(`registry: ${count("tests")} checks, ${count("failures")} failures, exit code ${code}`);
    return code === 0 && suites !== "";
  } finally {
    await node.destroy();
  }
}

/** Builds the suite if necessary. Returns the reason if that fails, and otherwise null. */
async function build(): Promise<string | null> {
  const options = { env: { GOBIN: folder }, timeoutMs: buildMsMax };
  try {
    const { code, out, err } = await run("go", ["install", source], options);
    return code === 0 ? null : `go install ${source}: ${(err || out).trim()}`;
  } catch (error) {
    return `Go is not installed: ${String(error)}`;
  }
}
