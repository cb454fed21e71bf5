import { expect, test } from "vitest";
import { featureLevels } from "../model/feature-level.ts";
import type { NodeDescription } from "../model/node.ts";
import { aDescription, aMount, aNode, aTask, aTaskSpec } from "../model/testing/rows.ts";
import type { Candidate } from "./candidate.ts";
import { requirementsKey, taskRequirements } from "./task-requirements.ts";
import { volumeDriverFilter } from "./volume-driver-filter.ts";

function requireDriver(name: string) {
  const volume = { noCopy: false, subpath: "", labels: {}, driver: { name, options: {} } };
  const spec = aTaskSpec();
  const mounts = [aMount({ kind: "volume", source: "data", volume })];
  return taskRequirements(
    aTask("task", { spec: { ...spec, container: { ...spec.container, mounts } } }),
  );
}

test.each<[string, Partial<NodeDescription>, string]>([
  ["local", { featureLevel: featureLevels.secrets }, ""],
  ["files", { volumeDrivers: [{ name: "files" }] }, ""],
  ["docker.io/team/files", { volumeDrivers: [{ name: "team/files:latest" }] }, ""],
  ["files", { volumeDrivers: [{ name: "files:2" }] }, "volume plugin files is not installed"],
  [
    "files",
    { volumeDrivers: [{ name: "files", problem: "is disabled" }] },
    "volume plugin files is disabled",
  ],
  [
    "files",
    { featureLevel: featureLevels.secrets },
    "volume plugin files is not available, because the node runs an earlier release",
  ],
])("the driver %s on a node with %j", (driver, fields, reason) => {
  const description = aDescription({ featureLevel: featureLevels.storage, ...fields });
  const candidate = { node: aNode("node", { description }) } as Candidate;
  expect(volumeDriverFilter.admits(requireDriver(driver), candidate)).toBe(reason === "");
  expect(volumeDriverFilter.rejectionReason(requireDriver(driver), candidate)).toBe(reason);
});

test("tasks with different drivers do not share a placement result", () => {
  expect(requirementsKey(requireDriver("files"))).not.toBe(requirementsKey(requireDriver("local")));
});
