/**
 * Verifies that the packages work on a host without the checkout. Each is installed as a user would
 * install it, and creates a swarm in a mount namespace that hides the checkout and its npm
 * packages.
 */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkout, isLong, must, programs, run, until } from "../lib/command.ts";
import { DebianHost, enabledLink } from "../lib/debian-host.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { buildPackages } from "../lib/release.ts";
import { busyboxTar } from "../lib/swarm.ts";

/** The installation timeout is long, because npm builds packages from a git URL. */
const installMsMax = 900_000;

const daemonPattern = "^/usr/lib/shoal/bin/node .*/shoald ";

let packages: string;
let files: readonly string[];

beforeAll(async () => {
  packages = await mkdtemp("/var/tmp/shoal-packages-");
  await buildPackages(packages);
  files = (await readdir(packages)).filter((name) => !name.startsWith("shoal-client-"));
}, installMsMax);
afterAll(async () => {
  await rm(packages, { recursive: true, force: true });
});

function fileOf(end: string): string {
  return join(packages, files.find((name) => name.endsWith(end)) ?? `no ${end}`);
}

const [native, foreign] = process.arch === "arm64" ? ["arm64", "amd64"] : ["amd64", "arm64"];
test.each([
  ["mips", {}, "Shoal supports amd64 and arm64"],
  [foreign, {}, `for ${foreign} (unpack the official`],
  [native, { SHOAL_NODE: "/bin/sh" }, "the packages contain Node.js 26"],
  [foreign, { SHOAL_CORE: "/bin/sh", SHOAL_NODE: "/bin/sh" }, `not a Linux program for ${foreign}`],
])("script/package refuses --arch %s with %j, and writes nothing", async (arch, env, message) => {
  const args = ["--arch", arch, join(packages, "refused")];
  const result = await run(join(checkout, "script/package"), args, { env });
  expect(result).toMatchObject({ code: 1, err: expect.stringContaining(message) });
  expect(await readdir(packages)).not.toContain("refused");
});

test("the npm package creates a swarm and runs a service", async () => {
  await onBareMachine("npm", async (node) => await npmInstall(node, fileOf(".tgz")));
});

test.runIf(isLong)(
  "an npm installation from a git URL creates a swarm and runs a service",
  async () => {
    const url = `git+file://${checkout}`;
    await onBareMachine("git", async (node) => await npmInstall(node, url));
  },
  installMsMax,
);

test("the Debian package creates a swarm and runs a service", async () => {
  await onBareMachine("deb", async (node) => {
    await debianInstall(node);
    return "/usr/bin";
  });
});

test("the Debian package recommends the versions for backups and routes, and exempts Shoal from needrestart", async () => {
  const field = (name: string) => must("dpkg-deb", ["--field", fileOf(".deb"), name]);
  expect(await field("Depends")).toMatch(/, restic$/);
  expect(await field("Depends")).toContain("iproute2, haproxy, iputils-arping | arping,");
  expect(await field("Recommends")).toContain("restic (>= 0.14), haproxy (>= 2.6)");
  // needrestart evaluates the file as Perl, and matches each key with the name of a service.
  const check = `our %nrconf; eval join "", <STDIN>; die $@ if $@; my $rules = $nrconf{override_rc};
    for my $name (@ARGV) { print "$name=$rules->{$_} " for grep { $name =~ /$_/ } keys %$rules }`;
  const script = `dpkg-deb --fsys-tarfile "$0" | tar -xO ./etc/needrestart/conf.d/shoal.conf | perl -e "$@"`;
  const names = ["shoal", "shoal.service", "shoal-containers.service", "shoaling.service"];
  expect(await must("sh", ["-c", script, fileOf(".deb"), check, ...names])).toBe(
    "shoal=0 shoal.service=0 shoal-containers.service=0",
  );
});

test("the init script starts, restarts and stops the daemon, and containers keep running", async () => {
  const node = await LoneNode.create("init");
  try {
    await debianInstall(node);
    const script = async (verb: string) => (await node.tryInside("/etc/init.d/shoal", verb)).code;
    const running = () => until("shoald to answer", () => node.docker("ps", "-q", "--no-trunc"));
    expect(await script("status")).toBe(3);
    expect([await script("start"), await running(), await script("start")]).toEqual([0, "", 0]);
    await node.loadBusybox();
    const id = await node.docker("run", "-d", "busybox", "sleep", "1d");
    expect([await script("restart"), await running(), await script("status")]).toEqual([0, id, 0]);
    expect([await script("stop"), await script("status"), await script("stop")]).toEqual([0, 3, 0]);
    await expect(node.docker("ps")).rejects.toThrow();
  } finally {
    await node.destroy();
  }
});

test("`shoal machine` installs and upgrades the package over SSH, and pins the host key", async () => {
  const node = await LoneNode.create("ssh");
  try {
    await DebianHost.create(node);
    const key = join(node.folder, "key");
    const listen = `dropbear -R -r ${key}.host`;
    await node.inside(
      "sh",
      "-c",
      `ssh-keygen -q -t ed25519 -N "" -f ${key}
mkdir -p -m 700 /root/.ssh && cat ${key}.pub > /root/.ssh/authorized_keys
dropbearkey -t ed25519 -f ${key}.host >&2 && ${listen}`,
    );
    const machine = async (...words: string[]): Promise<string> =>
      await node.inside(
        ...[
          "env",
          `MACHINE_STORAGE_PATH=${join(node.folder, "m")}`,
          `SHOAL_PACKAGE=${fileOf(".deb")}`,
        ],
        ...[join(programs, "shoal"), "machine", ...words],
      );
    const options = { "data-root": node.dataRoot, "cgroup-parent": node.cgroupParent };
    await machine(
      ...[
        "create",
        "-d",
        "generic",
        "--generic-ip-address",
        node.address,
        "--generic-ssh-key",
        key,
      ],
      ...Object.entries(options).flatMap(([name, value]) => ["--engine-opt", `${name}=${value}`]),
      "host",
    );
    const settings = await machine("env", "--shell", "sh", "host");
    const docker = `${settings}\ndocker info --format "{{.DockerRootDir}}"`;
    expect(await node.inside("sh", "-c", docker)).toBe(node.dataRoot);
    const pid = await machine("ssh", "host", "pgrep", "-f", `'${daemonPattern}'`);
    expect(pid).toMatch(/^\d+$/);
    expect((await node.tryInside("/etc/init.d/shoal", "status")).code).toBe(3);
    await machine("upgrade", "host");
    expect(await machine("ssh", "host", "pgrep", "-f", `'${daemonPattern}'`)).not.toBe(pid);
    await machine("regenerate-certs", "-f", "--client-certs", "host");
    expect(await node.inside("sh", "-c", docker)).toBe(node.dataRoot);

    await node.inside(
      "sh",
      "-c",
      `pkill -x dropbear; rm ${key}.host
dropbearkey -t ed25519 -f ${key}.host >&2 && ${listen}`,
    );
    await expect(machine("ssh", "host", "true")).rejects.toThrow("verification failed");
    await machine("rm", "-y", "host");
    expect(await machine("ls", "-q")).toBe("");
  } finally {
    await node.destroy();
  }
});

test("without systemd, dpkg starts, restarts and stops the daemon, and keeps containers and data", async () => {
  const node = await LoneNode.create("sysv");
  try {
    const host = await DebianHost.create(node);
    const running = () => until("shoald to answer", () => node.docker("ps", "-q", "--no-trunc"));
    const daemon = async () => (await node.tryInside("pgrep", "-f", daemonPattern)).out;
    await host.dpkg("--install", fileOf(".deb"));
    await running();
    for (const program of ["/usr/bin/shoal", "/usr/bin/shoald"]) {
      expect(await node.inside("env", "PATH=/nowhere", program, "--version")).toMatch(
        /^Shoal version /,
      );
    }
    expect(await host.sh("cat /usr/share/doc/shoal/LICENSE-node")).toContain("Node.js");
    await node.loadBusybox();
    const id = await node.docker("run", "-d", "-v", "kept:/kept", "busybox", "sleep", "1d");
    const container = await node.processes("sleep 1d");
    expect(container).toHaveLength(1);

    // A disabled service that is running is restarted, and stays disabled.
    await host.sh("update-rc.d shoal disable");
    const before = await daemon();
    await host.dpkg("--install", fileOf(".deb"));
    expect(await running()).toBe(id);
    expect(await daemon()).not.toBe(before);
    expect(await host.enabled()).toEqual({ systemd: false, init: false });

    await host.dpkg("--purge", "shoal");
    expect(await daemon()).toBe("");
    expect(await host.sh("find /etc/rc?.d /etc/init.d /etc/systemd -name '*shoal*'")).toBe("");

    await host.sh(`mkdir -p /etc/shoal; echo '{"no-such-key": 1}' > /etc/shoal/daemon.json`);
    await host.dpkg("--install", fileOf(".deb"));
    await until("the daemon to refuse its settings", () =>
      host.sh(`grep no-such-key ${node.folder}/log`),
    );
    await host.sh("/etc/init.d/shoal stop; rm /etc/shoal/daemon.json; /etc/init.d/shoal start");
    expect(await running()).toBe(id);
    expect(await node.processes("sleep 1d")).toEqual(container);
    expect(await node.docker("volume", "ls", "-q")).toBe("kept");

    // A reboot sends each container its stop signal, whether or not the daemon is running.
    await node.docker("rm", "-f", id);
    const script = 'trap "echo clean; exit" USR1; echo start; while :; do sleep 1 & wait; done';
    const flags = ["--restart", "unless-stopped", "--stop-signal", "USR1"];
    const database = await node.docker("run", "-d", ...flags, "busybox", "sh", "-c", script);
    let log = "start";
    for (const before of ["true", "/etc/init.d/shoal stop", null]) {
      await until(`the log ${JSON.stringify(log)}`, async () =>
        (await node.docker("logs", database).catch(() => "")) === log ? true : null,
      );
      if (before === null) break;
      await host.sh(`${before}; RUNLEVEL=6 /etc/init.d/shoal stop`);
      expect(await daemon()).toBe("");
      await host.sh("/etc/init.d/shoal start");
      log += "\nclean\nstart";
    }
  } finally {
    await node.destroy();
  }
});

test("with systemd, the maintainer scripts respect the operator's choices", async () => {
  const node = await LoneNode.create("systemd");
  try {
    const host = await DebianHost.create(node);
    await host.mockSystemd();
    const { current, earlier } = await host.smallPackages(fileOf(".deb"));
    const [install, purge] = [`dpkg --install ${current}`, "dpkg --purge shoal"];
    const fromEarlier = `${purge}; dpkg --install ${earlier}`;
    const steps = [
      [install, "start shoal.service", true],
      [install, "restart shoal.service", true],
      ["dpkg --remove shoal", "stop shoal.service shoal.socket shoal-containers.service", true],
      [install, "restart shoal.service", true],
      [`rm ${enabledLink}; ${install}`, "", false],
      [`${fromEarlier}; ${install}; ${install}`, "", false],
      [`touch /run/active; ${install}; rm /run/active`, "restart shoal.service", false],
      [
        `${fromEarlier}; ln -s /lib/systemd/system/shoal.service ${enabledLink}; ${install}`,
        "restart shoal.service",
        true,
      ],
      [purge, "stop shoal.service shoal.socket shoal-containers.service", false],
      [`echo 'exit 101' >> /usr/sbin/policy-rc.d; ${install}`, "", true],
    ] as const;
    for (const [commands, request, isEnabled] of steps) {
      // Only the requests of the last installation or removal count.
      await host.sh(`dpkg() { : > /run/requests; command dpkg "$@"; }; ${commands}`);
      const seen = [await host.sh("cat /run/requests"), (await host.enabled()).systemd];
      expect(seen, commands).toEqual([request, isEnabled]);
    }
  } finally {
    await node.destroy();
  }
});

test("the daemon notifies systemd, and containers do not inherit its OOM score", async () => {
  const node = await LoneNode.create("unit");
  try {
    const notified = join(node.folder, "notified");
    const scripts = {
      "systemd-notify": `echo "$NOTIFY_SOCKET $*" > ${notified}`,
      // A positive value is inherited in the same way as the unit's, and needs no CAP_SYS_RESOURCE.
      unit: `echo 300 > /proc/self/oom_score_adj\nPATH=${node.folder}:$PATH NOTIFY_SOCKET=/mock exec ${node.program} "$@"`,
    };
    for (const [name, text] of Object.entries(scripts)) {
      await writeFile(join(node.folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    }
    node.program = join(node.folder, "unit");
    await node.start();
    expect(await until("the notification", () => node.inside("grep", ".", notified))).toBe(
      "/mock --ready",
    );
    await node.loadBusybox();
    const id = await node.docker("run", "-d", "--init", "busybox", "sleep", "1d");
    const scores = ["/proc/1/oom_score_adj", "/proc/self/oom_score_adj"];
    expect(await node.docker("exec", id, "cat", ...scores)).toBe("0\n0");
    const pid = await node.docker("inspect", "--format", "{{.State.Pid}}", id);
    const monitor = await node.inside("ps", "-o", "ppid=", "-p", pid);
    expect(await node.inside("cat", `/proc/${monitor}/oom_score_adj`)).toBe("300");
    expect(await node.inside("cat", `/proc/${monitor}/environ`)).not.toContain("NOTIFY_SOCKET");
  } finally {
    await node.destroy();
  }
});

test("Node.js leaves the option --env-file to the command", async () => {
  await must("tar", ["-C", packages, "-xf", fileOf(".tgz")]);
  for (const program of [join(packages, "package/bin/shoal"), "bin/shoal"]) {
    const args = ["stack", "deploy", "--env-file", "/nowhere/.env", "--help"];
    expect(await must(program, args), program).toContain("--env-file");
  }
});

test("a crash of the packaged daemon names the source line", async () => {
  await must("tar", ["-C", packages, "-xf", fileOf(".tgz")]);
  const fault = join(packages, "fault.cjs");
  await writeFile(fault, 'process.stdout.write = () => { throw new Error("broken"); };');
  const { err } = await run(join(packages, "package/bin/shoald"), ["--version"], {
    env: { NODE_OPTIONS: `--require ${fault}` },
  });
  const source = await readFile(join(checkout, "src/daemon/main.ts"), "utf8");
  const line = source.split("\n").findIndex((text) => text.includes("Shoal version")) + 1;
  expect(err).toContain(`at main (src/daemon/main.ts:${line})`);
});

test("the npm package's command reports that Node.js is missing", async () => {
  await must("tar", ["-C", packages, "-xf", fileOf(".tgz")]);
  const program = join(packages, "package/bin/shoal");
  expect(await must(program, ["--version"])).toMatch(/^Shoal version /);
  const { code, err } = await run(program, ["--version"], { env: { PATH: "/nowhere" } });
  expect([code, err]).toEqual([
    127,
    "shoal: Node.js 26 or newer is needed, and there is no node in PATH\n",
  ]);
});

/**
 * Installs a package and hides the checkout. Then creates a swarm, runs a service, reads its log
 * and removes it.
 */
async function onBareMachine(
  name: string,
  install: (node: LoneNode) => Promise<string>,
): Promise<void> {
  const node = await LoneNode.create(name);
  try {
    const programs = await install(node);
    await node.inside("mount", "-t", "tmpfs", "none", checkout);
    expect(await node.inside("ls", checkout)).toBe("");
    await runService(node, programs);
  } finally {
    await node.destroy();
  }
}

async function runService(node: LoneNode, programs: string): Promise<void> {
  const shoal = async (...words: string[]): Promise<string> =>
    await node.inside(join(programs, "shoal"), "-H", `unix://${node.socket}`, ...words);
  node.program = join(programs, "shoald");
  await node.start("--dashboard", "127.0.0.1:8080");
  await shoal("swarm", "init", "--advertise-addr", node.address);
  for (const file of [
    "",
    "main.js",
    "style.css",
    "terminal.js",
    "xterm.css",
    "chart-plot.js",
    "uPlot.min.css",
  ]) {
    expect(await node.inside("busybox", "wget", "-qO-", `http://127.0.0.1:8080/${file}`)).not.toBe(
      "",
    );
  }
  await shoal("import", await busyboxTar(node.folder), "busybox:latest");
  const program = ["sh", "-c", "echo hello from a package; exec sleep 7d"];
  const flags = ["-d", "--name", "web", "--no-resolve-image", "--stop-grace-period", "1s"];
  await shoal("service", "create", ...flags, "busybox", ...program);
  await until("the service's log", async () =>
    (await shoal("service", "logs", "web")).includes("hello from a package") ? true : null,
  );
  await shoal("service", "rm", "web");
  await until("the containers to be gone", async () => (node.cgroups().length === 0 ? true : null));
}

/** Installs the package under a policy that forbids starting the service. */
async function debianInstall(node: LoneNode): Promise<void> {
  const host = await DebianHost.create(node);
  await host.sh("echo 'exit 101' >> /usr/sbin/policy-rc.d");
  await host.dpkg("--install", fileOf(".deb"));
}

/** Installs the package with npm, and returns the directory of its executables. */
async function npmInstall(node: LoneNode, what: string): Promise<string> {
  const folder = join(node.folder, "installed");
  await mkdir(folder);
  await must("npm", ["install", "--prefix", folder, "--prefer-offline", "--no-audit", what], {
    timeoutMs: installMsMax,
  });
  return join(folder, "node_modules/.bin");
}
