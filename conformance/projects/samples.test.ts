import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { projectSchema } from "../../src/features/stacks/project/schema.ts";
import { findReason, unset } from "./intended.ts";

/** These need cgroup v1, a GPU or another runtime on the node. */
const keysOfSomeNodes = [
  "cpu_rt_period",
  "cpu_rt_runtime",
  "gpus",
  "mem_swappiness",
  "oom_kill_disable",
  "runtime",
];

test("the samples use every key of a service that is not refused", () => {
  const text = ["options", "shop"]
    .map((name) => readFileSync(new URL(`samples/${name}/compose.yaml`, import.meta.url), "utf8"))
    .join("");
  const unused = Object.entries(projectSchema.keys?.["services"]?.values?.keys ?? {})
    .filter(([key, { refusal }]) => refusal === undefined && !text.includes(`\n    ${key}:`))
    .map(([key]) => key);
  expect(unused.sort()).toEqual(keysOfSomeNodes);
});

test.each([
  ["port 5432:5432/tcp", "127.0.0.1", "public"],
  ["port 80:80/tcp", "public", unset],
  ["mount /data", "bind rw ./data", unset],
  ["mount /data", "bind rw ./data", "volume ro shop_files.data"],
  ["mount /data", "bind rw /srv/data", "volume rw shop_data"],
  ["name db on shop_default", "resolves", unset],
  ["restart", "any 0", "on-failure 0"],
  ["Privileged", "true", unset],
])("%s: %s -> %s is not intended", (setting, compose, shoal) => {
  expect(findReason({ setting, compose, shoal })).toBeNull();
});
