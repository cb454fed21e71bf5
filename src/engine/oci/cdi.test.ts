import { expect, test } from "vitest";
import { parseCdiDevices } from "./cdi.ts";

test.each([
  ["deviceNode", { devices: [{ name: "0", containerEdits: { deviceNode: [] } }] }],
  ["netDevices", { devices: [{ name: "0" }], containerEdits: { netDevices: [] } }],
  ["edits", { devices: [{ name: "0", edits: {} }] }],
  ["device", { device: [] }],
])("a file with the key %s offers no device, and is reported", (key, fields) => {
  const content = { cdiVersion: "0.6.0", kind: "example.com/gpu", ...fields };
  expect(parseCdiDevices([{ path: "/etc/cdi/a.yaml", content }])).toEqual({
    devices: new Map(),
    problems: [expect.stringContaining(`/etc/cdi/a.yaml: the key "${key}"`)],
  });
});
