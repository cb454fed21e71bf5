import { expect, test } from "vitest";
import { parseTaskDevices } from "./task-devices.ts";

const all = { pathOnHost: "/dev/a", pathInContainer: "/dev/a", permissions: "rwm" };
test.each([
  ["/dev/a", [all], []],
  ["/dev/a:r", [{ ...all, permissions: "r" }], []],
  ["/dev/a:/dev/b", [{ ...all, pathInContainer: "/dev/b" }], []],
  [
    "/dev/a, nvidia.com/gpu=0,/dev/a:/dev/b:rw,nvidia.com/gpu=GPU-1:0",
    [all, { ...all, pathInContainer: "/dev/b", permissions: "rw" }],
    ["nvidia.com/gpu=0", "nvidia.com/gpu=GPU-1:0"],
  ],
])("parses the label %s", (text, devices, names) => {
  const found = parseTaskDevices({ "shoal.devices": text });
  expect(found?.devices).toEqual(devices);
  expect(found?.deviceRequests.flatMap(({ deviceIds }) => deviceIds)).toEqual(names);
});

test.each(["", "tty", "/dev/a:b", "/dev/a:/dev/b:x", "/dev/a:/b:r:w", "/dev/a,"])(
  "%j is rejected with an error that names the label",
  (text) => {
    expect(() => parseTaskDevices({ "shoal.devices": text })).toThrow(
      "invalid label shoal.devices",
    );
  },
);
