/**
 * Checks that a node's generic resources are claimed only once and can be released. Invalid input
 * is tested in daemon/config/config.test.ts.
 */
import { expect, test } from "vitest";
import {
  claimResources,
  genericResourceEnvironment,
  includesResources,
  parseGenericResources,
  subtractResources,
} from "./generic-resources.ts";

const free = parseGenericResources(["gpu=a,gpu=b", "ssd=4"]);

test("a claim takes named resources in order and counted resources by amount, or fails entirely", () => {
  const given = claimResources(free, [
    { kind: "gpu", value: 1 },
    { kind: "ssd", value: 3 },
  ]);
  expect(given).toEqual(parseGenericResources(["gpu=a", "ssd=3"]));
  expect(subtractResources(free, given ?? [])).toEqual(parseGenericResources(["gpu=b", "ssd=1"]));
  expect(claimResources(free, [{ kind: "gpu", value: 3 }])).toBeNull();
  expect(claimResources(free, [{ kind: "fpga", value: 1 }])).toBeNull();
  expect(claimResources(free, [{ kind: "fpga", value: 0 }])).toEqual([]);
});

test("a node satisfies an assignment only while it has the assigned resources", () => {
  expect(includesResources(free, parseGenericResources(["gpu=b", "ssd=4"]))).toBe(true);
  expect(includesResources(free, parseGenericResources(["gpu=c"]))).toBe(false);
  expect(includesResources(free, parseGenericResources(["ssd=5"]))).toBe(false);
  expect(includesResources(free, parseGenericResources(["gpu=1"]))).toBe(false);
});

test("a container gets the same environment variables as in Docker", () => {
  expect(
    genericResourceEnvironment(parseGenericResources(["NVIDIA-gpu=x", "NVIDIA-gpu=y", "ssd=2"])),
  ).toEqual(["DOCKER_RESOURCE_NVIDIA-GPU=x,y", "DOCKER_RESOURCE_SSD=2"]);
});

test.each([
  [[{ value: 1, name: "b" }], ["b"]],
  [
    [{ value: 1 }, { value: 1, name: "a" }],
    ["a", "b"],
  ],
  [[{ value: 2 }, { value: 1, name: "a" }], undefined],
  [[{ value: 1, name: "c" }], undefined],
])("with GPUs a and b, the reservation %j is assigned %j", (wanted, names) => {
  const given = claimResources(
    parseGenericResources(["gpu=a,gpu=b"]),
    wanted.map((one) => ({ kind: "gpu", ...one })),
  );
  expect(given?.map(({ name }) => name)).toEqual(names);
});
