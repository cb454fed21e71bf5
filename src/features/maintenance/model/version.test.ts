import { expect, test } from "vitest";
import { compareVersions, isVersion } from "./version.ts";

test("versions are ordered by number, and a development build precedes its release", () => {
  const ordered = [
    "0.1.0",
    "0.2.0",
    "0.3.0-dev",
    "0.3.0-rc2",
    "0.3.0-rc10",
    "0.3.0",
    "0.10.0",
    "1.0.0",
  ];
  expect(ordered.toReversed().sort(compareVersions)).toEqual(ordered);
  expect(compareVersions("0.3.0-dev", "0.3.0-dev")).toBe(0);
  expect(["", "0.3", "v0.3.0", "0.3.0 ; reboot"].filter(isVersion)).toEqual([]);
});
