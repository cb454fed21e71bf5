/**
 * Goal: the packages work on a machine that has no checkout. How: each is installed as a user does it, and makes a swarm in
 * a mount namespace where the checkout and its npm packages are hidden.
 */
import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkout, isLong, must, programs, run, until } from "./lib/command.ts";
import { LoneNode } from "./lib/lone-node.ts";
import { busyboxTar } from "./lib/swarm.ts";

/** npm builds the packages of a git URL: on a slow machine that takes a while. */
const installMsMax = 400_000;

let packages: string;
let files: readonly string[];

beforeAll(async () => {
  packages = await mkdtemp("/var/tmp/shoal-packages-");
  await must(join(checkout, "script/package"), [packages], { timeoutMs: installMsMax });
  files = await readdir(packages);
}, installMsMax);
afterAll(async () => {
  await rm(packages, { recursive: true, force: true });
});

function fileOf(end: string): string {
  return join(packages, files.find((name) => name.endsWith(end)) ?? `no ${end}`);
}

test("the npm package's programs make a swarm and run a service", async () => {
  await onBareMachine("npm", async (node) => await npmInstall(node, fileOf(".tgz")));
});

test(
  "so do those that npm makes from a git URL",
  async () => {
    // To compile the core takes minutes, and `script/setup` did it by the same function.
    const env = isLong ? {} : { SHOAL_CORE: join(checkout, "native/target/release/shoal-core") };
    const url = `git+file://${checkout}`;
    await onBareMachine("git", async (node) => await npmInstall(node, url, env));
  },
  installMsMax,
);

test("so do those of the Debian package", async () => {
  await onBareMachine("deb", async (node) => {
    await debianInstall(node);
    return "/usr/bin";
  });
});

test("its init script starts, restarts and stops the daemon, and containers go on", async () => {
  const node = await LoneNode.create("init");
  try {
    await debianInstall(node);
    await node.inside("mount", "-t", "tmpfs", "none", "/run");
    const flags = `--data-root ${node.dataRoot} --cgroup-parent ${node.cgroupParent} -H unix://${node.socket}`;
    const settings = `SHOAL_OPTS="${flags}"\nSHOAL_LOGFILE=${node.folder}/log`;
    await node.inside("sh", "-c", `echo '${settings}' > /etc/default/shoal`);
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

test("`shoal machine` installs it over ssh on a host whose key it pins, and upgrades it", async () => {
  const node = await LoneNode.create("ssh");
  try {
    for (const folder of ["/usr", "/etc", "/root", "/var/lib/dpkg", "/var/cache"]) {
      await changeForNodeAlone(node, folder);
    }
    await node.inside("mount", "-t", "tmpfs", "none", "/run");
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
    const pid = await machine("ssh", "host", "pgrep", "-f", "'^node .*/shoald '");
    await machine("upgrade", "host");
    expect(await machine("ssh", "host", "pgrep", "-f", "'^node .*/shoald '")).not.toBe(pid);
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

test("the command says so when there is no Node", async () => {
  const root = join(packages, "root");
  await must("dpkg-deb", ["--extract", fileOf(".deb"), root]);
  const program = join(root, "usr/bin/shoal");
  expect(await must(program, ["--version"])).toMatch(/^Shoal version /);
  const { code, err } = await run(program, ["--version"], { env: { PATH: "/nowhere" } });
  expect([code, err]).toEqual([
    127,
    "shoal: Node.js 20.19 or newer is needed, and there is no node in PATH\n",
  ]);
});

/** Installs and hides the checkout; then makes a swarm, runs a service, reads its log and removes it. */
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
  for (const file of ["", "main.js", "style.css"]) {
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

async function debianInstall(node: LoneNode): Promise<void> {
  for (const folder of ["/usr", "/etc", "/var/lib/dpkg"]) await changeForNodeAlone(node, folder);
  await node.inside("dpkg", "--log=/dev/null", "--no-triggers", "--install", fileOf(".deb"));
}

/** Answers the folder of the programs. */
async function npmInstall(
  node: LoneNode,
  what: string,
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const folder = join(node.folder, "installed");
  await mkdir(folder);
  await must("npm", ["install", "--prefix", folder, "--prefer-offline", "--no-audit", what], {
    env,
    timeoutMs: installMsMax,
  });
  return join(folder, "node_modules/.bin");
}

/** Changes below `folder` are seen by the node alone, and go with it. */
async function changeForNodeAlone(node: LoneNode, folder: string): Promise<void> {
  const changes = join(node.folder, "changes", folder);
  const [upper, work] = [join(changes, "upper"), join(changes, "work")];
  for (const path of [upper, work]) await mkdir(path, { recursive: true });
  const options = `lowerdir=${folder},upperdir=${upper},workdir=${work}`;
  await node.inside("mount", "-t", "overlay", "none", "-o", options, folder);
}
