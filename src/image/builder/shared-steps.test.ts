/** Goal: an image's configuration carries the steps that its layers came from, and no others. */
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { scratch } from "../dockerfile/stage-state.ts";
import { emptyRun, parseConfig, writeConfig } from "../format/config.ts";
import { withSteps } from "./shared-steps.ts";

const digest = (letter: string) => `sha256:${letter.repeat(64)}`;
const step = (key: string, diffId: string | null) => ({
  key,
  diffId,
  createdAt: 5 as InstantMs,
  description: `RUN ${key}`,
});

test("steps of layers that the image has not stay behind, and the rest come back as they were", () => {
  const platform = { os: "linux", architecture: "amd64", variant: "" };
  const empty = scratch(emptyRun, platform);
  const state = { ...empty, file: { ...empty.file, diffIds: [digest("a")] } };
  const steps = [step("a", digest("a")), step("b", digest("b")), step("c", null)];
  const { file, imageId } = withSteps(state, steps);
  expect(imageId).toBeNull();
  const read = parseConfig(writeConfig(file), "test");
  expect(read.buildSteps).toEqual([steps[0], steps[2]]);
  expect(parseConfig(writeConfig(state.file), "test")).not.toHaveProperty("buildSteps");
});

test("steps that cannot be read are passed over", () => {
  const rootfs = { type: "layers", diff_ids: [] };
  for (const [value, read] of [
    [[{ key: 1 }, null, "x", step("a", null)], [step("a", null)]],
    ["none", undefined],
  ]) {
    const text = JSON.stringify({ rootfs, "shoal.build.steps.v1": value });
    expect(parseConfig(new TextEncoder().encode(text), "test").buildSteps).toEqual(read);
  }
});
