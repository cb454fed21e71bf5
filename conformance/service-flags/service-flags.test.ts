/**
 * Compares `shoal service create` and `shoal service update` with the Docker CLI on generated flags.
 * SERVICE_FLAGS_SEED sets the first seed, and SERVICE_FLAGS_CASES the number of combinations.
 */
import { execFileSync } from "node:child_process";
import { afterAll, describe, expect, it } from "vitest";
import { serviceCreateFlags, serviceUpdateFlags } from "../../src/cli/service-flags.ts";
import { dockerMajorVersion } from "../../src/cli/testing/docker-command.ts";
import { compareCase, findDifferences } from "./compare.ts";
import { type Case, drawCase, singleFlagCases } from "./generate.ts";
import { intendedDifferences } from "./intended.ts";
import { Pair } from "./pair.ts";

const isLong = process.env["SHOAL_LONG_TESTS"] === "1";
const firstSeed = Number(process.env["SERVICE_FLAGS_SEED"] ?? process.env["SHOAL_TEST_SEED"] ?? 1);
const longCaseCount = process.env["SHOAL_SAMPLED_TESTS"] === "1" ? 300 : 3_000;
const caseCount = Number(process.env["SERVICE_FLAGS_CASES"] ?? (isLong ? longCaseCount : 60));
const longTimeoutMs = 3_600_000;
const dockerVersion = dockerMajorVersion();
/** The comparison uses API 1.50, for which the Docker CLI does not offer these flags. */
const laterFlags = ["memory-swap", "memory-swappiness"];
const isCompared = ({ name }: { readonly name: string }) => !laterFlags.includes(name);
const ourFlags = {
  create: serviceCreateFlags.filter(isCompared),
  update: serviceUpdateFlags.filter(isCompared),
};
const verbs = ["create", "update"] as const;

const pair = new Pair();
afterAll(() => pair.close());

it("the generator draws every flag", () => {
  const missing = new Set(
    verbs.flatMap((verb) => ourFlags[verb].map(({ name }) => `${verb} ${name}`)),
  );
  for (let seed = 1; seed <= 1_000 && missing.size > 0; seed += 1) {
    const { verb, flags } = drawCase(seed);
    for (const { name } of flags) missing.delete(`${verb} ${name}`);
  }
  expect([...missing]).toEqual([]);
});

it("the comparison reports a missing port and a refusal by one command", () => {
  const generated = drawCase(1);
  const sending = (...targets: number[]) => ({
    exitCode: 0,
    spec: {
      ...generated.existing,
      EndpointSpec: { Ports: targets.map((TargetPort) => ({ TargetPort })) },
    },
  });
  const paths = [sending(80, 53), sending(80), { exitCode: 1, refusal: "no" }].map((shoal) => {
    const comparison = { generated, docker: sending(80, 53), shoal, dockerVersion: 28 };
    return findDifferences(comparison)
      .filter((found) => !intendedDifferences.some(({ explains }) => explains(found, comparison)))
      .map(({ path }) => path);
  });
  expect(paths).toEqual([[], ["spec.EndpointSpec.Ports"], ["refusal"]]);
});

describe.skipIf(dockerVersion < 28)("compared with Docker CLI 28 or later", () => {
  it.for(verbs)("service %s has the flags of Docker", (verb) => {
    const help = execFileSync("docker", ["service", verb, "--help"], {
      env: {
        PATH: process.env["PATH"] ?? "",
        HOME: "/nonexistent",
        DOCKER_HOST: "unix:///nonexistent",
        DOCKER_API_VERSION: "1.50",
      },
      encoding: "utf8",
    });
    const theirs = [...help.matchAll(/^ {2}(?:-(\w), | {4})--([\w-]+)/gm)].map(
      ([, short, name]) => `${name} ${short}`,
    );
    expect(ourFlags[verb].map(({ name, short }) => `${name} ${short}`).sort()).toEqual(
      theirs.sort(),
    );
  });

  it("combinations of flags send the same spec", { timeout: longTimeoutMs }, async () => {
    const cases = Array.from({ length: caseCount }, (_, index) => drawCase(firstSeed + index));
    expect(await compareAll(cases)).toBe("");
  });

  it.runIf(isLong)(
    "each value of each flag sends the same spec",
    { timeout: longTimeoutMs },
    async () => {
      expect(await compareAll(singleFlagCases(firstSeed))).toBe("");
    },
  );
});

/** Returns the reports of the first cases that differ. */
async function compareAll(cases: readonly Case[]): Promise<string> {
  const reports: string[] = [];
  const intended = new Map<string, number>();
  const count = (reason: string) => void intended.set(reason, (intended.get(reason) ?? 0) + 1);
  for (const generated of cases) {
    // Docker 29 no longer reads the deprecated location of the networks.
    if (dockerVersion > 28) delete generated.existing.Networks;
    const report = await compareCase(pair, generated, dockerVersion, count);
    if (report !== null && reports.push(report) === 30) break;
  }
  const counts = [...intended].map(([reason, times]) => `${times} intended: ${reason}\n`);
  if (isLong) process.stdout.write(`${cases.length} cases\n${counts.join("")}`);
  return reports.join("\n");
}
