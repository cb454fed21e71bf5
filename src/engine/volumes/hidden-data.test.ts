import { expect, test } from "vitest";
import { shoalLabels } from "../../model/labels.ts";
import type { Mount } from "../../model/task.ts";
import { describeHiddenData } from "./hidden-data.ts";
import { buildMountPoints } from "./mount-points.ts";

const volume = (target: string, changes: Partial<Mount> = {}) =>
  ({ kind: "volume", source: "data", target, readOnly: false, ...changes }) as Mount;
const labels = { [shoalLabels.volumeFiles.key]: "files" };
const projectFolder = volume("/app", { volume: { labels } } as Partial<Mount>);

test.each([
  ["a volume above it", [volume("/db")], "/db/data/", true],
  ["a project folder above it", [projectFolder], "/app/uploads", true],
  ["no mount", [], "/db/data", false],
  ["a volume on it", [volume("/db"), volume("/db/data", { source: "b" })], "/db/data", false],
  ["a volume with a similar path", [volume("/db")], "/db2/data", false],
  ["a read-only volume above it", [volume("/db", { readOnly: true })], "/db/data", false],
  ["an anonymous volume above it", [volume("/db", { source: null })], "/db/data", false],
  ["a tmpfs in between", [volume("/a"), volume("/a/b", { kind: "tmpfs" })], "/a/b/c", false],
  ["a mask in the spec", [volume("/a"), volume("/a/b", { source: null })], "/a/b", false],
  ["the project's code above it", [projectFolder], "/app/node_modules", false],
])("an image's VOLUME with %s", (_name, mounts, path, isHidden) => {
  const warning = describeHiddenData(buildMountPoints("id", mounts, [path], String), mounts);
  expect(warning !== null).toBe(isHidden);
});
