/** Goal: a container gets the devices that it asks for by what they are. How: descriptions of devices, requests, and what comes of both. */
import { describe, expect, test } from "vitest";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { HostDevice } from "../containers/records.ts";
import { requestedDevices } from "./device-requests.ts";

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

describe("described GPUs", () => {
  test.each([
    [{ count: -1 }, ["/dev/nvidiaall"]],
    [{ count: 1 }, ["/dev/nvidia0"]],
    [{ deviceIds: ["1"] }, ["/dev/nvidia1"]],
    [{ driver: "nvidia", count: 2 }, ["/dev/nvidia0", "/dev/nvidia1"]],
    [{ driver: "cdi", deviceIds: ["nvidia.com/gpu=1"], capabilities: [] }, ["/dev/nvidia1"]],
  ])("%j", (over, paths) => {
    expect(requestedDevices([request(over)], [gpuFile], machine)).toEqual({
      env: ["ALL=1"],
      nodes: paths.map(node),
      mounts: [{ hostPath: "/l", containerPath: "/l", options: ["ro", "rbind"] }],
      hooks: [],
      groups: [],
    });
  });
});

test("GPUs that nobody described are their device nodes", () => {
  const edits = requestedDevices([request({ count: 1 })], [], machine);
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
])("%j on a machine without any is refused", (over, message) => {
  expect(() => requestedDevices([request(over)], [], [])).toThrow(message);
});

test("a description that is none is named", () => {
  const files = [{ path: "/etc/cdi/x.json", content: { kind: "a.b/c", devices: 5 } }];
  expect(() => requestedDevices([request({})], files, [])).toThrow(
    "reading the device description /etc/cdi/x.json: 5 is not a list",
  );
});
