/**
 * Tests that device requests select the right devices, given a set of CDI specs and host devices.
 */
import { describe, expect, test } from "vitest";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { HostDevice } from "../containers/records.ts";
import { resolveDeviceRequests } from "./device-requests.ts";

const request = (over: Partial<DeviceRequest>): DeviceRequest => ({
  driver: "",
  count: 0,
  deviceIds: [],
  capabilities: [["gpu"]],
  options: {},
  ...over,
});
const node = (path: string) => ({ path, hostPath: "", permissions: "" });
const gpuFile = {
  path: "/etc/cdi/nvidia.yaml",
  content: {
    cdiVersion: "0.5.0",
    kind: "nvidia.com/gpu",
    containerEdits: {
      env: ["ALL=1"],
      mounts: [{ hostPath: "/l", containerPath: "/l", options: ["ro", "rbind"] }],
    },
    devices: ["0", "1", "all"].map((name) => ({
      name,
      containerEdits: { deviceNodes: [{ path: `/dev/nvidia${name}` }] },
    })),
  },
};
const machine = ["/dev/null", "/dev/nvidia0", "/dev/nvidia1", "/dev/nvidiactl"].map(
  (path): HostDevice => ({ path, kind: "c", major: 195, minor: 0, mode: 0o666, uid: 0, gid: 0 }),
);

describe("GPUs with a CDI spec", () => {
  test.each([
    [{ count: -1 }, ["/dev/nvidiaall"]],
    [{ count: 1 }, ["/dev/nvidia0"]],
    [{ deviceIds: ["1"] }, ["/dev/nvidia1"]],
    [{ driver: "nvidia", count: 2 }, ["/dev/nvidia0", "/dev/nvidia1"]],
    [{ driver: "cdi", deviceIds: ["nvidia.com/gpu=1"], capabilities: [] }, ["/dev/nvidia1"]],
  ])("%j", (over, paths) => {
    expect(resolveDeviceRequests([request(over)], [gpuFile], machine)).toEqual({
      env: ["ALL=1"],
      nodes: paths.map(node),
      mounts: [{ hostPath: "/l", containerPath: "/l", options: ["ro", "rbind"] }],
      hooks: [],
      groups: [],
    });
  });
});

test("GPUs without a CDI spec are exposed as device nodes", () => {
  const edits = resolveDeviceRequests([request({ count: 1 })], [], machine);
  expect(edits.env).toEqual(["NVIDIA_VISIBLE_DEVICES=0"]);
  expect(edits.nodes).toEqual(["/dev/nvidia0", "/dev/nvidiactl"].map(node));
});

test.each([
  [{ count: -1 }, 'could not select device driver "" with capabilities: [[gpu]]'],
  [
    { driver: "odd", capabilities: [["a", "b"], ["c"]] },
    'could not select device driver "odd" with capabilities: [[a b] [c]]',
  ],
  [
    { driver: "cdi", deviceIds: ["v.com/x=1"] },
    "CDI device injection failed: unresolvable CDI devices v.com/x=1",
  ],
])("%j is rejected on a host without such devices", (over, message) => {
  expect(() => resolveDeviceRequests([request(over)], [], [])).toThrow(message);
});

test("an invalid CDI spec is named in the error", () => {
  const files = [{ path: "/etc/cdi/x.json", content: { kind: "a.b/c", devices: 5 } }];
  expect(() => resolveDeviceRequests([request({})], files, [])).toThrow(
    "reading the device description /etc/cdi/x.json: 5 is not a list",
  );
});

test("an invalid CDI spec does not hide the devices of the others", () => {
  const files = [{ path: "/etc/cdi/x.json", content: 5 }, gpuFile];
  expect(resolveDeviceRequests([request({ count: 1 })], files, []).nodes).toHaveLength(1);
});

test.each([
  [{ count: 3 }, "the container requests 3 GPUs, but the host has 2"],
  [{ driver: "amd", count: 1 }, 'could not select device driver "amd"'],
  [{ driver: "cdi", count: 1, capabilities: [] }, 'could not select device driver "cdi"'],
  [{ driver: "cdi", options: { a: "b" } }, "unexpected options in CDI device request"],
])("%j is rejected on a host with two GPUs", (over, message) => {
  expect(() => resolveDeviceRequests([request(over)], [gpuFile], machine)).toThrow(message);
});
