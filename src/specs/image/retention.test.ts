import { expect, test } from "vitest";
import { isOnlyPulled, listLocalKeys, matchKeys } from "./retention.ts";

const [id, local, remote] = ["ab", "cd", "ef"].map((hex) => `sha256:${hex.repeat(32)}`) as [
  string,
  string,
  string,
];
const image = {
  id,
  tags: ["app:latest", "app:1", "reg.example/app:1"],
  digests: [`app@${local}`, `reg.example/app@${remote}`],
  localDigests: [`app@${local}`],
};

test.each([
  ["app:1", true],
  ["app", true],
  ["docker.io/library/app:1", true],
  [`app:2@${id}`, true],
  [`reg.example/app:1@${id}`, true],
  [`app:1@${local}`, true],
  [`other@${local}`, true],
  [id, true],
  [id.slice(7), true],
  [id.slice(7, 19), true],
  [id.slice(0, 19), true],
  ["app:2", false],
  ["reg.example/app:1", false],
  [`reg.example/app:1@${remote}`, false],
  ["Not A Reference", false],
  ["", false],
])("%s needs the node's copy: %s", (reference, isNeeded) => {
  expect(matchKeys(reference, new Set(listLocalKeys(image))).length > 0).toBe(isNeeded);
});

test("an image counts as pulled only if a registry has all of its names", () => {
  const pulled = { id, tags: ["reg.example/app:1"], digests: [`reg.example/app@${remote}`] };
  expect(isOnlyPulled(pulled)).toBe(true);
  expect(isOnlyPulled({ ...pulled, tags: ["app:1"] })).toBe(false);
  expect(isOnlyPulled({ id, tags: [], digests: [] })).toBe(false);
});
