import { expect, test } from "vitest";
import type { ContainerSpec } from "./task.ts";
import { userNamespaceOfTask } from "./task-user-namespace.ts";
import { aMount, aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import { findHostSetting, listRestrictedSettings } from "./user-namespace-conflicts.ts";

const withLabel = (key: string, text: string) => aServiceSpec("web", { labels: { [key]: text } });
const withOptions = (options: object) => withLabel("shoal.container", JSON.stringify(options));
const withContainer = (fields: Partial<ContainerSpec>) =>
  aServiceSpec("web", { task: aTaskSpec({ container: { ...aTaskSpec().container, ...fields } }) });
const withNetwork = (target: string) =>
  aServiceSpec("web", { task: aTaskSpec({ networks: [{ target, aliases: [] }] }) });
const withBind = (source: string, readOnly = false) =>
  withContainer({ mounts: [aMount({ source, target: "/m", readOnly })] });
function withVolume(options: Record<string, string>) {
  const volume = { noCopy: false, subpath: "", labels: {}, driver: { name: "local", options } };
  return withContainer({ mounts: [aMount({ kind: "volume", target: "/m", volume })] });
}
const file = { name: "key", uid: "0", gid: "70000", mode: 0 };

test.each([
  ["privileged mode", withOptions({ privileged: true })],
  ['"pid: host"', withOptions({ pid: "host" })],
  ['"ipc: host"', withOptions({ ipc: "host" })],
  ["the option devices", withOptions({ devices: ["/dev/fuse"] })],
  ["the host network", withNetwork("host")],
  ["the label shoal.devices", withLabel("shoal.devices", "/dev/fuse")],
  ["the label shoal.reserve-devices", withLabel("shoal.reserve-devices", "gpu:1")],
  ["the runtime crun", withLabel("shoal.runtime", "crun")],
  ["the capability SYS_MODULE", withContainer({ capabilityAdd: ["cap_sys_module"] })],
  ['the mount of the daemon\'s socket at "/m"', withBind("/var/run//docker.sock", true)],
  ['the nfs volume at "/m"', withVolume({ type: "nfs" })],
  ["the ID 65536 in its user", withContainer({ user: "app:65536" })],
  ["the ID 70000 in its groups", withContainer({ groups: ["70000"] })],
  [
    "the ID 70000 in the owner of secret key",
    withContainer({ secrets: [{ id: "1", name: "key", file }] }),
  ],
  ["the ID 70000 in the owner of a tmpfs", withOptions({ tmpfs: ["/t:uid=70000"] })],
  [
    "the ID 70000 in the user of a release step",
    withLabel("shoal.pre-start", '[{"command":["a"],"user":"70000"}]'),
  ],
  [undefined, withContainer({ user: "65535", capabilityAdd: ["NET_ADMIN"] })],
  [undefined, withLabel("shoal.runtime", "runc")],
  [undefined, withNetwork("bridge")],
  [undefined, withBind("/srv")],
])("the setting that needs the host is %s", (setting, spec) => {
  expect(findHostSetting(spec)?.setting).toBe(setting);
});

test.each([
  [1, withBind("/srv")],
  [0, withBind("/srv", true)],
  [1, withVolume({ type: "none", o: "rw,bind", device: "/srv" })],
  [1, withContainer({ capabilityAdd: ["IPC_LOCK"] })],
])("a spec has %i restricted settings", (count, spec) => {
  expect(listRestrictedSettings(spec)).toHaveLength(count);
});

const own = { kind: "private", owner: "service:web" };
test.each([
  [{ "shoal.userns": "on" }, "too old", own],
  [{ "shoal.userns.source": "required" }, "too old", own],
  [{ "shoal.userns.source": "expiry" }, "too old", undefined],
  [{ "shoal.userns.source": "expiry" }, null, own],
  [{}, null, undefined],
])(
  "%j with the problem %s requests %j, whatever the container's labels are",
  (serviceLabels, problem, request) => {
    const labels = { "com.docker.stack.namespace": "other", "shoal.userns": "off" };
    const task = { serviceName: "web", serviceLabels, spec: withContainer({ labels }).task };
    expect(
      userNamespaceOfTask({ ...task, ...(problem !== null && { hostIdsReason: problem }) }),
    ).toEqual(request);
  },
);
