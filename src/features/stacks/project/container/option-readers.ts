/** Converts the keys that the label `shoal.container` stores to the form that it has there. */
import type { ContainerOptions } from "../../../../model/container-options.ts";
import { isCdiName, parseDeviceMapping } from "../../../../model/device-mapping.ts";
import { omitEmpty } from "../../../../specs/service-values.ts";
import type { YamlNode } from "../../files/yaml-node.ts";

/** Returns undefined if the value is the default. The label's parser checks the result. */
type Reader = (node: YamlNode) => unknown;

const text: Reader = (node) => node.text() || undefined;
const flag: Reader = (node) => node.boolean() || undefined;
const number: Reader = (node) => node.numberOrNull() || undefined;
const unlessEmpty = (value: object) => (Object.keys(value).length === 0 ? undefined : value);

/** Compose takes a duration, or a number of microseconds. */
const microseconds: Reader = (node) =>
  /[a-zµ]$/.test(node.text()) ? (node.durationNs() ?? 0) / 1_000 || undefined : number(node);

/** `privateModes` are the values that mean a namespace of the container's own. */
const namespace =
  (...privateModes: readonly string[]): Reader =>
  (node) => {
    const mode = node.text();
    if (!/^(service|container):/.test(mode))
      return privateModes.includes(mode) ? undefined : text(node);
    throw node.invalid(
      `: ${JSON.stringify(mode)} is not supported, because a task cannot share a namespace of another container; run both programs in one container`,
    );
  };

export const optionReaders: { readonly [K in keyof ContainerOptions]?: Reader } = {
  annotations: (node) => unlessEmpty(node.map()),
  blkio_config: readBlockOptions,
  cgroup: text,
  cgroup_parent: text,
  cpu_period: microseconds,
  cpu_quota: (node) => (node.text() === "-1" ? undefined : microseconds(node)),
  cpu_rt_period: microseconds,
  cpu_rt_runtime: microseconds,
  cpu_shares: number,
  cpuset: text,
  device_cgroup_rules: (node) => unlessEmpty([...new Set(node.stringList())]),
  devices: readDevices,
  domainname: text,
  // As in Docker, one empty word is an empty entrypoint too.
  entrypoint: (node) =>
    ["[]", '[""]'].includes(JSON.stringify(node.commandArgs())) ? [] : undefined,
  // No container can join a task's namespace, so `shareable` is the same as `private`.
  ipc: namespace("private", "shareable"),
  oom_kill_disable: flag,
  pid: namespace(),
  privileged: flag,
  shm_size: (node) => node.bytes() || undefined,
  uts: namespace(),
};

function readBlockOptions(node: YamlNode): unknown {
  const readDeviceList = (key: string, list: YamlNode) =>
    list.list().map((item) => ({
      path: item.child("path").text(),
      ...(key === "weight_device"
        ? { weight: item.child("weight").numberOrNull() }
        : { rate: item.child("rate").bytes() }),
    }));
  const entries = node
    .entries()
    .map(([key, item]) => [key, key === "weight" ? number(item) : readDeviceList(key, item)]);
  return unlessEmpty(omitEmpty(Object.fromEntries(entries)));
}

/** As in Compose, a later device replaces an earlier one that has the same path in the container. */
function readDevices(node: YamlNode): unknown {
  const names = node.list().map((item) => {
    if (typeof item.value === "string") return item.value;
    const [source, target] = [item.child("source").text(), item.child("target").text()];
    if (isCdiName(source)) return source;
    return [source, target || source, item.child("permissions").text() || "rwm"].join(":");
  });
  const byTarget = new Map(
    names.map((name) => [parseDeviceMapping(name)?.pathInContainer ?? name, name]),
  );
  return unlessEmpty([...byTarget.values()]);
}
