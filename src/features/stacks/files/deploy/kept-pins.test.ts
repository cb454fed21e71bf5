import { expect, test } from "vitest";
import { findPin } from "./kept-pins.ts";

test.each([
  ["db:1", "db:1@sha256:a", true],
  ["db", "docker.io/library/db:latest@sha256:a", true],
  ["reg.test:5000/db", "reg.test:5000/db:latest@sha256:a", true],
  ["db:1", "db:10@sha256:a", false],
  ["db:1", "reg.test/db:1@sha256:a", false],
  ["db:1", "db:1", false],
  ["db", "db@sha256:a", false],
  ["db:1@sha256:b", "db:1@sha256:a", false],
])("%s is pinned by %s: %s", (image, stored, isPin) => {
  expect(findPin(image, [stored])).toBe(isPin ? stored : undefined);
});
