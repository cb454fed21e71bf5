import { expect, test } from "vitest";
import { type ContainerOptions, containerOptions } from "./container-options.ts";
import { getHostConfig, withCgroupDefault, withSpecOptions } from "./task-options.ts";
import { aMount, aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import { validateServiceSpec } from "./validate.ts";

const { container } = aTaskSpec();

test.each([
  ["{", "it is not valid JSON"],
  ["[]", "it is not an object"],
  ['{"network_mode":"host"}', "it has a key other than annotations"],
  ['{"__proto__":{"privileged":true}}', "it has a key other than annotations"],
  ['{"privileged":"true"}', "privileged must be true"],
  ['{"pid":"container:db"}', 'pid must be "host"'],
  ['{"shm_size":"1g"}', "shm_size must be an integer of at least 1"],
  ['{"domainname":"a\\nb"}', "domainname must be a name"],
  ['{"blkio_config":{"device_read_bps":[{"path":"/dev/sda"}]}}', "blkio_config must be"],
  ['{"entrypoint":["sh"]}', "entrypoint must be an empty list"],
  // These would replace the limits that a quota counts.
  ['{"cpu_quota":900000}', "cpu_quota cannot be combined with a CPU limit"],
  ['{"cpu_period":1000}', "cpu_period cannot be combined with a CPU limit"],
  ['{"mem_reservation":1073741825}', "mem_reservation must not be greater than the memory limit"],
  ['{"tmpfs":["/data/"]}', "tmpfs has the path /data of another mount"],
  ['{"tmpfs":["/a/.."]}', "tmpfs cannot replace the root file system"],
])("the managers refuse shoal.container=%s", (text, problem) => {
  const task = aTaskSpec({
    limits: { nanoCpus: 1e9, memoryBytes: 2 ** 30, pids: 0 },
    container: { ...container, mounts: [aMount({ kind: "volume", source: "v", target: "/data" })] },
  });
  const spec = aServiceSpec("web", { labels: { "shoal.container": text }, task });
  expect(() => validateServiceSpec(spec)).toThrow(problem);
});

test("a privileged task has no seccomp filter unless it asks for one", () => {
  const profile = { profile: "{}" };
  const builtin = { privileged: true, security_opt: ["seccomp=builtin"] } as const;
  expect(withSpecOptions(container, { privileged: true }).seccomp).toBe("unconfined");
  expect(withSpecOptions(container, builtin).seccomp).toBeNull();
  expect(withSpecOptions({ ...container, seccomp: profile }, { privileged: true }).seccomp).toBe(
    profile,
  );
});

test("the devices of the options add to those that the task has", () => {
  const zero = { pathOnHost: "/dev/zero", pathInContainer: "/dev/zero", permissions: "rwm" };
  const options = containerOptions.parse('{"devices":["/dev/fuse:r","vendor.com/gpu=0"]}') ?? {};
  expect(
    getHostConfig({ devices: { devices: [zero], deviceRequests: [] }, options }),
  ).toMatchObject({
    devices: [zero, { pathOnHost: "/dev/fuse", permissions: "r" }],
    deviceRequests: [{ driver: "cdi", deviceIds: ["vendor.com/gpu=0"] }],
  });
});

test.each([
  [{ privileged: true }, true, "host"],
  [{ privileged: true }, false, undefined],
  [{ privileged: true, cgroup: "private" }, true, "private"],
  [{ pid: "host" }, true, undefined],
] as const)("with %o and cgroup v1 %s, the cgroup namespace is %s", (options, isV1, mode) => {
  const task: { options: ContainerOptions } = { options };
  expect(withCgroupDefault(task, isV1).options.cgroup).toBe(mode);
});
