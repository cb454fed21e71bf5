// Checks the search for devices on the host's /dev.
import { expect, test } from "vitest";
import { devicesAt } from "./devices.ts";

test("a directory yields the devices below it", async () => {
  expect(await devicesAt("/dev")).toContainEqual(
    expect.objectContaining({ path: "/dev/null", kind: "c", major: 1, minor: 3 }),
  );
});

test("a directory with too many entries is refused", async () => {
  await expect(devicesAt("/dev", 2)).rejects.toThrow("it has more than 2 entries");
});
