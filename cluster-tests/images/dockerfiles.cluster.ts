/** Builds Dockerfiles with buildx, and compares the images with those that Docker 29 has built. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { DockerfileCase } from "../../conformance/dockerfiles/case.ts";
import { cases } from "../../conformance/dockerfiles/cases.ts";
import { BuildEngine } from "../../conformance/dockerfiles/engine.ts";
import { generateCase } from "../../conformance/dockerfiles/generate/dockerfile.ts";
import { judge } from "../../conformance/dockerfiles/judge.ts";
import {
  Recording,
  recordedSeeds,
  recordingPath,
} from "../../conformance/dockerfiles/recording.ts";
import { ruleCases } from "../../conformance/dockerfiles/rule-cases.ts";
import { formatDifference } from "../../conformance/dockerfiles/run.ts";
import { findProgram, isLong } from "../lib/command.ts";

const hasBuildx = (await findProgram("docker-buildx")) !== "";
const recording = new Recording(recordingPath);
const seeds = Array.from({ length: recordedSeeds }, (_, index) => generateCase(index + 1));
let engine: BuildEngine;

async function compare(one: DockerfileCase): Promise<void> {
  const expected = recording.find(one);
  if (expected === null) throw new Error('record it with "script/conformance dockerfiles"');
  const verdict = judge(await engine.build(one), expected);
  expect("lines" in verdict ? formatDifference(one, verdict.lines) : "").toBe("");
}

describe.skipIf(!hasBuildx)("an image is the one that Docker 29 builds", () => {
  beforeAll(async () => {
    engine = await BuildEngine.start("shoal");
  });
  afterAll(async () => {
    await engine?.node.destroy();
  });

  test.each(ruleCases)("$name", compare);
  test.runIf(isLong).each([...cases.filter((one) => !ruleCases.includes(one)), ...seeds])(
    "$name",
    compare,
  );
});
