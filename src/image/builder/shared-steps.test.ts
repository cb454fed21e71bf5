/** Verifies that an image's configuration records only the steps that produced its layers. */
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { scratchState } from "../../specs/dockerfile/stage-state.ts";
import { emptyImageConfig, parseConfig, writeConfig } from "../../specs/image/config.ts";
import { withInlineCache } from "./shared-steps.ts";

const digest = (letter: string) => `sha256:${letter.repeat(64)}`;
const step = (key: string, diffId: string | null) => ({
  key,
  diffId,
  createdAt: 5 as InstantMs,
  description: `RUN ${key}`,
});

test("omits steps whose layers are not in the image and round-trips the rest", () => {
  const platform = { os: "linux", architecture: "amd64", variant: "" };
  const empty = scratchState(emptyImageConfig, platform);
  const state = { ...empty, file: { ...empty.file, diffIds: [digest("a")] } };
  const steps = [step("a", digest("a")), step("b", digest("b")), step("c", null)];
  const { file, imageId } = withInlineCache(state, steps);
  expect(imageId).toBeNull();
  const read = parseConfig(writeConfig(file), "test");
  expect(read.buildSteps).toEqual([steps[0], steps[2]]);
  expect(parseConfig(writeConfig(state.file), "test")).not.toHaveProperty("buildSteps");
});

test("skips malformed steps", () => {
  const rootfs = { type: "layers", diff_ids: [] };
  for (const [value, read] of [
    [[{ key: 1 }, null, "x", step("a", null)], [step("a", null)]],
    ["none", undefined],
  ]) {
    const text = JSON.stringify({ rootfs, "shoal.build.steps.v1": value });
    expect(parseConfig(new TextEncoder().encode(text), "test").buildSteps).toEqual(read);
  }
});
