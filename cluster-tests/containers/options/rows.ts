/**
 * A real-kernel test case for each container option, grouped by API operation.
 * container-options.cluster.ts runs them, and conformance/request-fields fails if an option has
 * none.
 */
import { under } from "../../../conformance/request-fields/fields.ts";
import { mountRows } from "./mounts.ts";
import { networkRows } from "./networking.ts";
import { changeableRows, fixedRows } from "./resources.ts";
import { type Row, row, type Subject } from "./row.ts";

const millisecond = 1e6;
const shell = (script: string) => ({ Cmd: ["sh", "-c", script] });
const status = (name: string) => `grep ${name} /proc/self/status`;
const output = ({ output: read }: Subject) => read();
const cgroupRoots = "grep -c ':/$' /proc/self/cgroup; wc -l </proc/self/cgroup";

/** Returns whether the container is in the node's namespace of that kind. */
const sharesNamespace =
  (kind: string) =>
  async ({ node, sh }: Subject) =>
    String(
      (await sh(`busybox readlink /proc/self/ns/${kind}`)) ===
        (await node.inside("readlink", `/proc/self/ns/${kind}`)),
    );

/** Returns the health status and the failing streak after the container has left `starting`. */
async function health({ inspect }: Subject): Promise<string> {
  await inspect("State.Health.Status", (state) => state !== '"starting"');
  return await inspect("State.Health");
}

async function stop({ sh, post, inspect }: Subject): Promise<string> {
  await sh("until [ -e /ready ]; do sleep 0.02; done");
  const from = performance.now();
  await post("stop");
  return `${await inspect("State.ExitCode")} ${performance.now() - from < 9_000 ? "early" : "late"}`;
}

const configRows: readonly Row[] = [
  row(
    { "?name": "named" },
    ({ node }) => node.dockerRun("exec", "named", "echo", "found").then(({ out }) => out.trim()),
    /^found$/,
  ),
  row(
    { "?platform": "linux/s390x" },
    "echo started",
    /does not (match|provide) the specified platform/,
  ),
  row({ Image: "other" }, "echo $IMAGE", /^other$/),
  row({ Hostname: "h", Domainname: "d" }, "cat /proc/sys/kernel/*name", /^d\nh$/),
  row({ User: "33:34" }, "id -u; id -g", /^33\n34$/),
  row({ Env: ["A=b"] }, "echo $A", /^b$/),
  row({ WorkingDir: "/new" }, "pwd", /^\/new$/),
  row({ Entrypoint: ["echo", "a"], Cmd: ["b"] }, output, /^a b$/, { with: { Cmd: ["true"] } }),
  row({ Tty: true }, "busybox tty", /^\/dev\/(pts|console)/),
  row({ OpenStdin: true }, "busybox timeout 0.3 cat; echo $?", /143$/),
  row(
    { StdinOnce: true },
    async ({ node, id, output: read }) => {
      await node.inside("sh", "-c", `echo in | docker -H unix://${node.socket} attach ${id}`);
      return await read();
    },
    /^in\nclosed$/,
    { with: { OpenStdin: true, ...shell("cat; echo closed") }, noControl: true },
  ),
  row({ Volumes: { "/v": {} } }, "grep ' /v ' /proc/self/mountinfo", /_data/),
  row({ Labels: { a: "b" } }, ({ node }) => node.docker("ps", "-q", "-f", "label=a=b"), /^\w{12}$/),
  row({ StopSignal: "SIGUSR1" }, stop, /^7 /, {
    with: shell("trap 'exit 7' USR1; trap 'exit 8' TERM; touch /ready; sleep 1d & wait"),
  }),
  row({ StopTimeout: 0 }, stop, /^137 early$/, {
    with: shell("touch /ready; exec sleep 1d"),
    noControl: true,
  }),
  row(
    under("Healthcheck.", {
      Test: ["CMD", "sleep", "1d"],
      Interval: 50 * millisecond,
      Timeout: 50 * millisecond,
      Retries: 1,
    }),
    health,
    /"unhealthy".*exceeded timeout \(50ms\)/,
    { noControl: true },
  ),
  // The first probes fail. The test passes only if the start period ignores those failures and the
  // start interval retries soon enough.
  row(
    under("Healthcheck.", {
      StartPeriod: 3_600_000 * millisecond,
      StartInterval: 20 * millisecond,
    }),
    health,
    /"Status":"healthy"/,
    {
      with: under("Healthcheck.", {
        Test: ["CMD-SHELL", "echo >>/probes; [ $(wc -l </probes) -gt 8 ]"],
        Interval: 3_600_000 * millisecond,
        Retries: 1,
      }),
      noControl: true,
    },
  ),
  row({ Shell: ["echo", "custom"] }, health, /custom true/, {
    with: under("Healthcheck.", { Test: ["CMD-SHELL", "true"], Interval: 20 * millisecond }),
  }),
];

const hostRows: readonly Row[] = [
  row(
    { Runtime: "other" },
    async ({ node, id }) =>
      (await node.tryInside("ls", `${node.execRoot}/core/.bundle-${id}/state`)).out.trim(),
    /^[0-9a-f]{64}$/,
  ),
  row({ Init: true }, "cat /proc/1/cmdline", /docker-init/),
  row({ GroupAdd: ["77"] }, "id -G", /\b77\b/),
  row({ CapAdd: ["NET_ADMIN"] }, status("CapEff"), /a80435fb$/),
  row({ CapDrop: ["CHOWN"] }, status("CapEff"), /a80425fa$/),
  row({ Privileged: true }, "mount -t tmpfs none /tmp && echo mounted", /^mounted$/),
  row(
    { SecurityOpt: ["no-new-privileges", "seccomp=unconfined"] },
    status("-E '^(NoNewPrivs|Seccomp):'"),
    /1\n.*0$/,
  ),
  row({ Sysctls: { "net.core.somaxconn": "77" } }, "cat /proc/sys/net/core/somaxconn", /^77$/),
  row({ PidMode: "host" }, sharesNamespace("pid"), /true/),
  row({ IpcMode: "host" }, sharesNamespace("ipc"), /true/),
  row({ UTSMode: "host" }, sharesNamespace("uts"), /true/),
  row({ UsernsMode: "host" }, sharesNamespace("user"), /true/, { isRemapped: true }),
  row(
    { UTSMode: "host", CgroupnsMode: "host" },
    async (subject) =>
      `${await sharesNamespace("uts")(subject)} ${await sharesNamespace("cgroup")(subject)}`,
    /true true/,
    { isRemapped: true, with: { "HostConfig.CgroupnsMode": "private" } },
  ),
  row({ CgroupnsMode: "private" }, cgroupRoots, /^(\d+)\n\1$/, {
    with: { "HostConfig.CgroupnsMode": "host" },
  }),
  row({ CgroupParent: "CGROUP_PARENT/custom" }, "cat /proc/self/cgroup", /\/custom\//, {
    with: { "HostConfig.CgroupnsMode": "host" },
  }),
  row({ ConsoleSize: [21, 77] }, "stty size", /^21 77$/, { with: { Tty: true } }),
  row({ "LogConfig.Type": "none" }, "echo logged", /does not support reading/),
  row(
    { "LogConfig.Config": { "max-size": "1k", "max-file": "2" } },
    "seq 3000",
    /^(?!1\n)[\d\n]*3000$/,
  ),
  row(
    { AutoRemove: true },
    async ({ node, id, post }) => {
      await post("kill");
      await node.call("POST", `/containers/${id}/wait?condition=removed`);
      return (await node.call("GET", `/containers/${id}/json`)).message;
    },
    /^No such container/,
    { noControl: true },
  ),
];

const execRows: readonly Row[] = [
  row({ Cmd: ["echo", "a"] }, "echo b", /^a$/),
  row({ Env: ["A=b"] }, "echo $A", /^b$/),
  row({ User: "33:34" }, "id -u; id -g", /^33\n34$/),
  row({ WorkingDir: "/tmp" }, "pwd", /^\/tmp$/),
  row({ Privileged: true }, status("CapEff"), /\t(?!0{8})/),
  row({ Tty: true, ConsoleSize: [21, 77] }, "stty size", /^21 77$/),
  row({ AttachStdin: true }, "busybox timeout 5 busybox head -n 1", /^input$/),
  row({ AttachStdout: true }, "echo out", /^out$/, { with: { AttachStdout: false } }),
  row({ AttachStderr: true }, "echo err >&2", /^err$/, { with: { AttachStderr: false } }),
  // The input begins with `i`, so the client is detached before the command prints anything.
  row({ DetachKeys: "i" }, "read a; echo finished", /^$/, {
    with: { AttachStdin: true, Tty: true },
  }),
];

const inHostConfig = (rows: readonly Row[]) =>
  rows.map((one) => ({ ...one, set: under("HostConfig.", one.set) }));

export const kernelRows: Readonly<
  Record<"ContainerCreate" | "ContainerUpdate" | "ContainerExec", readonly Row[]>
> = {
  ContainerCreate: [
    ...configRows,
    ...networkRows,
    ...inHostConfig([...hostRows, ...changeableRows, ...fixedRows, ...mountRows]),
  ],
  ContainerUpdate: changeableRows,
  ContainerExec: execRows,
};
