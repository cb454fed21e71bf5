import { expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import type { DeviceFile } from "../oci/cdi.ts";
import { readDeviceInventory, requireFreeDevices } from "./node-devices.ts";

/** `devices` maps each name to its device nodes, separated by spaces. */
function spec(devices: readonly (readonly [string, string])[]): DeviceFile {
  const toEdits = (paths: string) => ({
    deviceNodes: paths
      .split(" ")
      .filter(Boolean)
      .map((path) => ({ path })),
  });
  const content = {
    kind: "v.com/gpu",
    containerEdits: toEdits("/ctl"),
    devices: devices.map(([name, paths]) => ({ name, containerEdits: toEdits(paths) })),
  };
  return { path: "/etc/cdi/v.yaml", content };
}
const read = (...files: DeviceFile[]) =>
  readDeviceInventory({ deviceFiles: async () => files, exists: async (path) => path !== "/gone" });

test.each<[string, [string, string][], string[]]>([
  [
    "indexes and UUIDs",
    [
      ["0", "/a"],
      ["1", "/b"],
      ["GPU-a", "/a"],
      ["GPU-b", "/b"],
      ["all", "/a /b"],
    ],
    ["GPU-a 0", "GPU-b 1"],
  ],
  [
    "partitions of one GPU",
    [
      ["0:0", "/a /cap1"],
      ["0:1", "/a /cap2"],
    ],
    ["0:0", "0:1"],
  ],
  [
    "a named group",
    [
      ["pair", "/a /b"],
      ["0", "/a"],
      ["1", "/b"],
    ],
    ["0 pair", "1 pair"],
  ],
  ["only the name all", [["all", "/dxg"]], ["all"]],
  [
    "no device nodes",
    [
      ["x", ""],
      ["y", ""],
    ],
    ["x", "y"],
  ],
])("each device is offered once in a spec with %s", async (_title, entries, expected) => {
  const { devices } = await read(spec(entries));
  expect(devices.map(({ name, aliases }) => [name, ...aliases].join(" "))).toEqual(expected);
});

test("a missing device node and an invalid spec cause warnings, and leave the other devices", async () => {
  const broken = { path: "/etc/cdi/x.json", content: null, error: "bad JSON" };
  expect(
    await read(
      broken,
      spec([
        ["0", "/gone"],
        ["1", "/b"],
      ]),
    ),
  ).toMatchObject({
    devices: [{ name: "1" }],
    warnings: [
      expect.stringContaining("/etc/cdi/x.json: bad JSON"),
      expect.stringContaining("v.com/gpu=0: /gone does not exist"),
    ],
  });
});

test("a node offers a limited number of devices", async () => {
  const { devices, warnings } = await read(
    spec(Array.from({ length: 200 }, (_, index) => [`${index}`, `/d${index}`])),
  );
  expect(devices).toHaveLength(128);
  expect(warnings).toEqual([expect.stringContaining("too many CDI devices")]);
});

test("a task waits until the previous container with its device has exited", () => {
  const container = (id: string, state: string) =>
    ({ id, state, reservedDevices: ["v.com/gpu=0"] }) as unknown as Container;
  const next = container("next", "created");
  expect(() => requireFreeDevices(next, [container("old", "running")])).toThrow(
    expect.objectContaining({ code: "unavailable" }),
  );
  expect(() => requireFreeDevices(next, [next, container("old", "exited")])).not.toThrow();
});
