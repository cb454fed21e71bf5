/**
 * Verifies that a committed image runs like its container. Each case combines an image, a request
 * and changes, and checks the resulting configuration.
 */
import { expect, test } from "vitest";
import type { ImageConfig } from "../../model/image.ts";
import { computeCommitConfig } from "./committed.ts";
import { emptyImageConfig } from "./config.ts";

const base: ImageConfig = {
  ...emptyImageConfig,
  env: ["A=1", "B=1"],
  entrypoint: ["e"],
  command: ["c"],
  labels: { l: "1" },
  exposedPorts: ["80/tcp"],
  user: "u",
};

test.each<[string, Partial<ImageConfig> | null, readonly string[], Partial<ImageConfig>]>([
  ["nothing changes", null, [], {}],
  ["a variable", null, ["ENV B=2"], { env: ["A=1", "B=2"] }],
  ["a command", null, ['CMD ["x"]'], { command: ["x"] }],
  [
    "an entrypoint takes the command away",
    null,
    ['ENTRYPOINT ["x"]'],
    { entrypoint: ["x"], command: [] },
  ],
  ["both", null, ['CMD ["y"]', 'ENTRYPOINT ["x"]'], { entrypoint: ["x"], command: ["y"] }],
  ["the request's settings", { env: ["B=3"], user: "v" }, [], { env: ["A=1", "B=3"], user: "v" }],
  ["the request's entrypoint", { entrypoint: ["x"] }, [], { entrypoint: ["x"], command: [] }],
  ["ports join", { exposedPorts: ["81/tcp"] }, [], { exposedPorts: ["80/tcp", "81/tcp"] }],
])("%s", (_name, given, changes, want) => {
  const run = computeCommitConfig(base, given && { ...emptyImageConfig, ...given }, changes);
  expect(run).toEqual({ ...base, ...want });
});
