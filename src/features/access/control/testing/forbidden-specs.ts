/** The specs that a deployer must not write, and a swarm with two stacks to check them against. */
import type { ContainerOptions } from "../../../../model/container-options.ts";
import type { ServiceSpec } from "../../../../model/service.ts";
import type { ContainerSpec, Mount, TaskSpec } from "../../../../model/task.ts";
import {
  aCluster,
  aMount,
  aNetwork,
  aNode,
  aService,
  aServiceSpec,
  aTaskSpec,
  instant,
} from "../../../../model/testing/rows.ts";
import { insertRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import type { Action, View } from "../../../../store/types.ts";
import { controlFeatures } from "../../../control-features.ts";
import { stackLabel, type UserSpec } from "../../model/user.ts";

export const ana: UserSpec = {
  name: "ana",
  role: "deployer",
  stacks: ["shop", "ana-*"],
  shares: ["network:proxy"],
  ports: [{ from: 8000, to: 8099 }],
  grants: [],
};

const placement = {
  constraints: ["node.role==worker"],
  spreadOver: [],
  maxReplicas: 0,
  platforms: [],
};
export const allowedSpec: ServiceSpec = aServiceSpec("shop_web", {
  labels: { [stackLabel]: "shop" },
  task: aTaskSpec({ placement }),
});

export const withTask = (task: Partial<TaskSpec>): ServiceSpec => ({
  ...allowedSpec,
  task: { ...allowedSpec.task, ...task },
});
export const withContainer = (container: Partial<ContainerSpec>): ServiceSpec =>
  withTask({ container: { ...allowedSpec.task.container, ...container } });
export const withLabel = (key: string, value: string): ServiceSpec => ({
  ...allowedSpec,
  labels: { ...allowedSpec.labels, [key]: value },
});
const withOptions = (options: ContainerOptions) =>
  withLabel("shoal.container", JSON.stringify(options));
export const withVolume = (source: string, options: Partial<Mount["volume"]> = {}): ServiceSpec => {
  const volume = { noCopy: false, subpath: "", labels: {}, driver: null, ...options };
  return withContainer({ mounts: [aMount({ kind: "volume", source, volume })] });
};
export const withPort = (published: number): ServiceSpec => ({
  ...allowedSpec,
  ports: [{ name: "", protocol: "tcp", target: 80, published, mode: "ingress" }],
});
export const withNetwork = (target: string, ...aliases: string[]): ServiceSpec =>
  withTask({ networks: [{ target, aliases }] });
const withConstraints = (...constraints: string[]) =>
  withTask({ placement: { ...placement, constraints } });
const file = (name: string) => [{ id: name, name, file: { name, uid: "0", gid: "0", mode: 0 } }];

export interface ForbiddenSpec {
  readonly spec: ServiceSpec;
  /** A part of the error message, which names the missing right. */
  readonly message: string;
  /** The rights that allow the spec, if an admin can give them. */
  readonly rights?: Partial<UserSpec>;
}
const granted = (spec: ServiceSpec, grant: string): ForbiddenSpec => ({
  spec,
  message: `requires the grant ${grant}`,
  rights: { grants: [grant] },
});
const shared = (spec: ServiceSpec, share: string): ForbiddenSpec => ({
  spec,
  message: `--share-add ${share.split(":")[0]}:`,
  rights: { shares: [share] },
});
const adminOnly = (spec: ServiceSpec): ForbiddenSpec => ({ spec, message: "the role admin" });
const bindOptions = { type: "none", o: "bind", device: "/" };

export const forbiddenSpecs: Readonly<Record<string, ForbiddenSpec>> = {
  "a bind mount": granted(withContainer({ mounts: [aMount()] }), "bind:/srv"),
  "volume options": granted(
    withVolume("shop_data", { driver: { name: "local", options: bindOptions } }),
    "volume-options",
  ),
  "a volume driver": granted(
    withVolume("shop_data", { driver: { name: "sshfs", options: {} } }),
    "volume-options",
  ),
  "a tmpfs with the option bind": adminOnly(
    withContainer({ mounts: [aMount({ kind: "tmpfs", source: null, tmpfsOptions: ["bind"] })] }),
  ),
  "another stack's volume": shared(withVolume("blog_data"), "volume:blog_data"),
  "a volume of a stack with a longer name": shared(withVolume("shop_eu_db"), "volume:shop_eu_db"),
  "a volume name that a template chooses": {
    spec: withVolume('{{if eq .Task.Slot "1"}}shop{{else}}blog{{end}}_data'),
    message: "must begin with shop_",
  },
  "a template that completes another stack's name": {
    spec: withVolume('shop_{{"eu"}}_db'),
    message: "must not belong to another stack",
  },
  "shared mount propagation": adminOnly(
    withContainer({ mounts: [aMount({ kind: "volume", source: null, propagation: "rshared" })] }),
  ),
  "an unknown type of mount": adminOnly(
    withContainer({ mounts: [aMount({ kind: "cluster" as Mount["kind"] })] }),
  ),
  "a backup schedule without a destination": adminOnly(
    withVolume("shop_data", { labels: { "shoal.backup.schedule": "off" } }),
  ),
  "a label that identifies a task": adminOnly(
    withContainer({ labels: { "com.docker.swarm.task.id": "other" } }),
  ),
  "a log receiver": adminOnly(withTask({ logDriver: { name: "syslog", options: {} } })),
  "a receiver for the default log driver": adminOnly(
    withTask({ logDriver: { name: "", options: { "syslog-address": "unix:///run/a" } } }),
  ),
  "a backup label on a volume": adminOnly(
    withVolume("shop_data", { labels: { "shoal.backup": "offsite" } }),
  ),
  "another stack's secret": shared(withContainer({ secrets: file("blog_key") }), "secret:blog_key"),
  "another stack's config": shared(withContainer({ configs: file("blog_ini") }), "config:blog_ini"),
  "another stack's network": shared(withNetwork("blog_net"), "network:blog_net"),
  "the host network": granted(withNetwork("host"), "host-network"),
  "the default bridge": granted(withNetwork("bridge"), "host-network"),
  "a capability": granted(
    withContainer({ capabilityAdd: ["cap_sys_admin"] }),
    "capability:SYS_ADMIN",
  ),
  "all capabilities": granted(withContainer({ capabilityAdd: ["ALL"] }), "capability:ALL"),
  "disabled seccomp": granted(withContainer({ seccomp: "unconfined" }), "unconfined"),
  "a seccomp profile": granted(withContainer({ seccomp: { profile: "{}" } }), "unconfined"),
  "disabled AppArmor": granted(withContainer({ appArmorDisabled: true }), "unconfined"),
  "a discovery socket": granted(withLabel("shoal.api", "discover"), "discover"),
  "a socket with another user's rights": adminOnly(withLabel("shoal.api", "user:other")),
  devices: granted(withLabel("shoal.devices", "/dev/sda"), "devices"),
  "a privileged task": adminOnly(withOptions({ privileged: true })),
  "the node's PID namespace": adminOnly(withOptions({ pid: "host" })),
  "the node's IPC namespace": adminOnly(withOptions({ ipc: "host" })),
  "the node's UTS namespace": granted(withOptions({ uts: "host" }), "host-network"),
  "the node's cgroup namespace": granted(withOptions({ cgroup: "host" }), "unconfined"),
  "a parent cgroup": adminOnly(withOptions({ cgroup_parent: "system.slice" })),
  "writable cgroups": adminOnly(withOptions({ security_opt: ["writable-cgroups=true"] })),
  "real-time scheduling": adminOnly(withOptions({ cpu_rt_runtime: 1_000 })),
  "devices on a tmpfs": adminOnly(withOptions({ tmpfs: ["/run:uid=1,dev"] })),
  "an AppArmor profile": granted(withOptions({ security_opt: ["apparmor=a"] }), "unconfined"),
  annotations: granted(withOptions({ annotations: { a: "b" } }), "unconfined"),
  "devices among the options": granted(withOptions({ devices: ["/dev/sda"] }), "devices"),
  "a device rule": granted(withOptions({ device_cgroup_rules: ["b 8:* rw"] }), "devices"),
  "more CPU shares": granted(withOptions({ cpu_shares: 1025 }), "priority"),
  "a block I/O weight": granted(withOptions({ blkio_config: { weight: 900 } }), "priority"),
  "a limit for a block device": granted(
    withOptions({ blkio_config: { device_read_bps: [{ path: "/dev/sda", rate: 1 }] } }),
    "devices",
  ),
  "a disabled OOM killer": granted(withOptions({ oom_kill_disable: true }), "priority"),
  "reserved devices": granted(withLabel("shoal.reserve-devices", "gpu:1"), "devices"),
  "the nvidia runtime": granted(withLabel("shoal.runtime", "nvidia"), "devices"),
  "the host's IDs against the default": granted(withLabel("shoal.userns", "false"), "unconfined"),
  "another runtime": granted(withLabel("shoal.runtime", "crun"), "unconfined"),
  "a GPU": granted(withTask({ genericReservations: [{ kind: "gpu", value: 1 }] }), "devices"),
  "a host-wide sysctl": adminOnly(withContainer({ sysctls: { "kernel.core_pattern": "|/x" } })),
  "an unknown label": adminOnly(withLabel("shoal.not-yet-known", "1")),
  "a field without a rule": adminOnly(withContainer({ privileged: true } as object)),
  "a task that may run on a manager": granted(withConstraints(), "managers"),
  "a constraint that selects a manager": granted(
    withConstraints("node.hostname==m1", "node.role==worker"),
    "managers",
  ),
  "a port outside the range": {
    spec: withPort(443),
    message: "the user's ports are 8000-8099",
    rights: { ports: [{ from: 443, to: 443 }] },
  },
  "an automatically chosen port": { spec: withPort(0), message: "the user's ports are" },
  "a positive priority": granted(withLabel("shoal.priority", "1"), "priority"),
  "a negative OOM score": granted(withContainer({ oomScoreAdj: -1 }), "priority"),
  "anti-affinity with another stack": {
    spec: withLabel("shoal.anti_affinity", "shop_db,Blog_web"),
    message: "not a service of the user's stacks",
  },
  "another stack's alias": { spec: withNetwork("proxy", "WWW"), message: "another stack" },
  "another stack's service name as an alias": {
    spec: withNetwork("proxy", "shop_eu_web"),
    message: "another stack",
  },
  "an alias with a dot": { spec: withNetwork("proxy", "tasks.www"), message: "with a dot" },
  "another stack's label on the containers": {
    spec: withContainer({ labels: { [stackLabel]: "blog" } }),
    message: "a stack other than shop",
  },
};

/** Returns a swarm with a manager, a worker, and objects of the stacks `blog` and `shop_eu`. */
export function createSwarmView(...rows: readonly Action[]): View {
  const labels = { [stackLabel]: "blog" };
  const network = (name: string, number: number, owner = {}) => {
    const row = aNetwork(name, { vni: 4096 + number, subnet: `10.0.${number}.0/24` });
    return insertRow("networks", { ...row, spec: { ...row.spec, labels: owner } });
  };
  const secret = (name: string) => ({
    id: name,
    spec: { name, labels, data: "", templating: null },
  });
  const service = (spec: ServiceSpec) => insertRow("services", aService(spec.name, { spec }));
  const cluster = aCluster();
  const swarmLabels = { "shoal.userns": "on" };
  const group = [
    insertRow("clusters", { ...cluster, spec: { ...cluster.spec, labels: swarmLabels } }),
    insertRow("nodes", aNode("m1", { role: "manager" })),
    insertRow("nodes", aNode("w1")),
    network("proxy", 1),
    network("blog_net", 2, labels),
    insertRow("secrets", secret("blog_key")),
    insertRow("configs", secret("blog_ini")),
    service({ ...withNetwork("proxy", "www"), name: "blog_web", labels }),
    service(aServiceSpec("shop_eu_web", { labels: { [stackLabel]: "shop_eu" } })),
    ...rows,
  ];
  const store = createStore(controlFeatures);
  store.apply(1, { proposalId: "p", at: instant(0), groups: [group] });
  return store.view();
}
