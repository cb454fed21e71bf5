import { expect, test } from "vitest";
import { selectRuntime } from "../containers/runtimes.ts";
import { nvidiaDeviceRequest } from "./nvidia-runtime.ts";

const defaults = { ulimits: [], init: false };

test.each([
  ["", "default", "all", { count: -1, deviceIds: [] }],
  ["nvidia", "available", "0,GPU-1f", { count: 0, deviceIds: ["0", "GPU-1f"] }],
  ["", "available", "all", null],
  ["runc", "default", "all", null],
  ["", "default", "void", null],
] as const)("runtime %j with nvidia %s and devices %s", (runtime, nvidiaRuntime, visible, gpus) => {
  const env = [`NVIDIA_VISIBLE_DEVICES=${visible}`];
  expect(nvidiaDeviceRequest(runtime, env, { ...defaults, nvidiaRuntime })).toEqual(
    gpus && expect.objectContaining(gpus),
  );
});

test("the runtime is rejected unless it is configured in the daemon's settings", () => {
  expect(() => selectRuntime("nvidia", defaults)).toThrow(
    "unknown or invalid runtime name: nvidia",
  );
});
