/** Goal: a node's generic resources are claimed once and given back. How: tables; what is refused is in daemon/config/config.test.ts. */
import { expect, test } from "vitest";
import {
  claim,
  genericResourceEnvironment,
  holds,
  parseGenericResources,
  without,
} from "./generic-resources.ts";

const free = parseGenericResources(["gpu=a,gpu=b", "ssd=4"]);

test("a claim takes names in order and numbers as numbers, or nothing", () => {
  const given = claim(free, [
    { kind: "gpu", value: 1 },
    { kind: "ssd", value: 3 },
  ]);
  expect(given).toEqual(parseGenericResources(["gpu=a", "ssd=3"]));
  expect(without(free, given ?? [])).toEqual(parseGenericResources(["gpu=b", "ssd=1"]));
  expect(claim(free, [{ kind: "gpu", value: 3 }])).toBeNull();
  expect(claim(free, [{ kind: "fpga", value: 1 }])).toBeNull();
  expect(claim(free, [{ kind: "fpga", value: 0 }])).toEqual([]);
});

test("a node holds what was given while it has just that", () => {
  expect(holds(free, parseGenericResources(["gpu=b", "ssd=4"]))).toBe(true);
  expect(holds(free, parseGenericResources(["gpu=c"]))).toBe(false);
  expect(holds(free, parseGenericResources(["ssd=5"]))).toBe(false);
  expect(holds(free, parseGenericResources(["gpu=1"]))).toBe(false);
});

test("a container sees them as docker tells them", () => {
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
])("of the GPUs a and b, %j is given %j", (wanted, names) => {
  const given = claim(
    parseGenericResources(["gpu=a,gpu=b"]),
    wanted.map((one) => ({ kind: "gpu", ...one })),
  );
  expect(given?.map(({ name }) => name)).toEqual(names);
});
