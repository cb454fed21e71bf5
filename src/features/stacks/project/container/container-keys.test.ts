import { expect, test } from "vitest";
import { readServiceSpec } from "../../../../api/convert/service-spec.ts";
import { failure } from "../../../../lib/errors.ts";
import { validateServiceSpec } from "../../../../model/validate.ts";
import { serviceSpec } from "../../files/services.ts";
import { createStack, type StackFile } from "../../files/stack.ts";
import { type Dict, YamlNode } from "../../files/yaml-node.ts";
import type { ProjectNote } from "../note.ts";
import { applyContainerKeys } from "./container-keys.ts";

const mebibyte = 2 ** 20;
const files = new Map([
  ["/shop/profile.json", '{ "comment": "a \\" b",\n "value": 18446744073709551615 }'],
  ["/shop/.env", "PASSWORD=secret"],
]);

function translate(keys: Dict) {
  const [problems, notes]: [string[], ProjectNote[]] = [[], []];
  const services = { web: { image: "app", ...keys } };
  const file: StackFile = { services, networks: {}, volumes: {}, secrets: {}, configs: {} };
  const base = serviceSpec(createStack("shop", { file, path: (path) => path }), "web");
  const spec = applyContainerKeys(base, new YamlNode(services, "services").child("web"), {
    report: ({ error }) => problems.push(error.message),
    note: (note) => notes.push(note),
    directory: "/shop",
    readText: (path) => {
      const text = files.get(path);
      if (text === undefined) throw failure("not-found", "no such file");
      return text;
    },
  });
  const stored = readServiceSpec(spec, "test");
  validateServiceSpec(stored);
  const label = stored.labels["shoal.container"];
  return { base, spec, task: stored.task, options: label && JSON.parse(label), problems, notes };
}

test("the SELinux option of a bind mount goes into the label", () => {
  const volumes = [{ type: "bind", source: "/srv/a", target: "/a", bind: { selinux: "Z" } }];
  expect(translate({ volumes }).options).toEqual({ relabel: { "/a": "Z" } });
});

test.each<Dict>([
  {},
  { privileged: false, oom_kill_disable: false, pid: null, uts: "", ipc: "shareable" },
  { cpu_quota: -1n, cpu_shares: 0n, pids_limit: -1n, memswap_limit: -1n },
  { devices: [], tmpfs: [], security_opt: ["seccomp=builtin"], annotations: {}, blkio_config: {} },
  { entrypoint: ["/run"], shm_size: "", cpus: "0", mem_limit: 0n },
])("defaults change nothing: %o", (keys) => {
  const { base, spec, problems } = translate(keys);
  expect({ spec, problems }).toEqual({ spec: base, problems: [] });
});

test("the fields of a spec are used where it has them", () => {
  const { task, options, problems } = translate({
    cpus: 0.29,
    mem_limit: "64m",
    memswap_limit: "96m",
    mem_swappiness: 10n,
    pids_limit: "50",
    group_add: [44n, "mail", "mail"],
    dns: ["10.0.0.1"],
    dns_opt: ["ndots:2"],
    tmpfs: ["/run:size=1m", "/tmp", "/run/:rw,size=2m"],
    security_opt: [
      "no-new-privileges:true",
      "apparmor:unconfined",
      "seccomp=profile.json",
      "label:disable",
      "label=level:s0:c1",
    ],
  });
  expect({ options, problems }).toEqual({ options: undefined, problems: [] });
  expect(task.limits).toEqual({
    nanoCpus: 290e6,
    memoryBytes: 64 * mebibyte,
    pids: 50,
    swapBytes: 32 * mebibyte,
    swappiness: 10,
  });
  expect(task.container).toMatchObject({
    groups: ["44", "mail"],
    dns: { nameservers: ["10.0.0.1"], options: ["ndots:2"] },
    mounts: [
      { kind: "tmpfs", target: "/run", sizeBytes: 2 * mebibyte },
      { kind: "tmpfs", target: "/tmp", sizeBytes: null },
    ],
    noNewPrivileges: true,
    appArmorDisabled: true,
    selinuxDisabled: true,
    selinuxContext: { level: "s0:c1" },
    seccomp: { profile: '{"comment":"a \\" b","value":18446744073709551615}' },
  });
});

test.each<[Dict, Dict]>([
  [{ annotations: ["a=b"] }, { annotations: { a: "b" } }],
  [
    { blkio_config: { weight: "300", device_read_bps: [{ path: "/dev/sda", rate: "1mb" }] } },
    { blkio_config: { weight: 300, device_read_bps: [{ path: "/dev/sda", rate: mebibyte }] } },
  ],
  [
    { cpu_period: "50ms", cpu_quota: 25_000n },
    { cpu_period: 50_000, cpu_quota: 25_000 },
  ],
  [
    { cpu_shares: "512", cpuset: 0n },
    { cpu_shares: 512, cpuset: "0" },
  ],
  [
    { devices: ["/dev/a:/dev/x", { source: "/dev/b", target: "/dev/x" }, "vendor.com/gpu=all"] },
    { devices: ["/dev/b:/dev/x:rwm", "vendor.com/gpu=all"] },
  ],
  [{ entrypoint: [] }, { entrypoint: [] }],
  [{ entrypoint: [""] }, { entrypoint: [] }],
  [
    { pid: "host", ipc: "none", uts: "host" },
    { pid: "host", ipc: "none", uts: "host" },
  ],
  [
    { shm_size: "1gb", mem_reservation: "8m" },
    { shm_size: 2 ** 30, mem_reservation: 8 * mebibyte },
  ],
  [
    { deploy: { resources: { reservations: { memory: "8m" } } } },
    { mem_reservation: 8 * mebibyte },
  ],
  [{ tmpfs: "/run:uid=1000,exec" }, { tmpfs: ["/run:uid=1000,exec"] }],
  [
    { privileged: true, security_opt: ["writable-cgroups", "seccomp:builtin", "apparmor=web"] },
    {
      privileged: true,
      security_opt: ["apparmor=web", "seccomp=builtin", "writable-cgroups=true"],
    },
  ],
])("%o goes into the label", (keys, expected) => {
  const { options, problems, task } = translate(keys);
  expect({ options, problems }).toEqual({ options: expected, problems: [] });
  expect(task.container.command).toEqual([]);
});

test("the order of the keys does not change the label", () => {
  const { spec } = translate({ shm_size: "1m", annotations: { b: "", a: "" } });
  expect(spec).toEqual(translate({ annotations: { a: "", b: "" }, shm_size: "1m" }).spec);
  expect(spec.Labels?.["shoal.container"]).toBe(
    '{"annotations":{"a":"","b":""},"shm_size":1048576}',
  );
});

test.each<[Dict, string]>([
  [{ pid: "service:db" }, 'pid: "service:db" is not supported'],
  [{ ipc: "container:db" }, "run both programs in one container"],
  [{ uts: "other" }, 'uts must be "host"'],
  [{ uts: "host", hostname: "a" }, "uts cannot be host"],
  [{ cpus: "many" }, "cpus must be a number"],
  [{ cpus: 1n, cpu_quota: 5_000n }, "cpu_quota cannot be combined with a CPU limit"],
  [{ cpus: 1n, deploy: { resources: { limits: { cpus: "2" } } } }, "limits.cpus has another value"],
  [{ memswap_limit: "1g" }, "set mem_limit"],
  [{ mem_limit: "8m", mem_reservation: "9m" }, "mem_reservation must not be greater"],
  [{ mem_swappiness: 101n }, "from 0 to 100"],
  [{ cgroup_parent: "../x" }, "cgroup_parent must be the path of a cgroup"],
  [{ devices: ["fuse"] }, "devices must be a list of devices"],
  [{ devices: Array.from({ length: 101 }, (_, n) => `/dev/${n}`) }, "the limit is 100"],
  [{ blkio_config: { weight: 5n } }, "weights from 10 to 1000"],
  [{ tmpfs: "/run:colour=red" }, "tmpfs must be a list of absolute paths"],
  [{ tmpfs: "/a", volumes: [{ type: "volume", target: "/a/" }] }, "of another mount"],
  [{ security_opt: ["label=nested"] }, 'security_opt.0: "label=nested" is not a security option'],
  [{ security_opt: ["seccomp=missing.json"] }, "missing.json: no such file"],
  [{ security_opt: ["seccomp=.env"] }, ".env: it is not valid JSON"],
  [
    { shm_size: "1m", deploy: { labels: { "shoal.container": "{}" } } },
    "cannot be combined with shm_size",
  ],
])("invalid keys %# are reported", (keys, message) => {
  const { problems } = translate(keys);
  expect(problems).toEqual([expect.stringContaining(message)]);
  expect(problems[0]).toMatch(/^services\.web\./);
});

test("a note names a setting whose effect depends on the node", () => {
  const devices = ["/dev/fuse"];
  expect(translate({ devices, extra_hosts: ["host-gateway node"] }).notes).toEqual([
    { kind: "warning", service: "web", message: expect.stringContaining("lacks its devices") },
    { kind: "setting", service: "web", message: "host-gateway is the node that runs the task" },
  ]);
  const deploy = { placement: { constraints: ["node.labels.fuse==true"] } };
  expect(translate({ devices, deploy }).notes).toEqual([]);
});
