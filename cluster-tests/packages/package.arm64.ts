/**
 * Verifies that the arm64 Debian package installs in an emulated guest, and runs containers and
 * services there.
 */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { Arm64Guest, extractRoot, publishedPort, stepMs } from "../lib/arm64-guest.ts";
import { checkout, must, run, until } from "../lib/command.ts";
import { busyboxTar } from "../lib/swarm.ts";

let folder: string;
let guest: Arm64Guest | undefined;

function options() {
  const env = { DOCKER_HOST: `tcp://127.0.0.1:${guest?.ports.api}`, DOCKER_CONFIG: folder };
  return { env, timeoutMs: stepMs };
}
const docker = (...args: string[]) => must("docker", args, options());

beforeAll(async () => {
  folder = await mkdtemp("/var/tmp/shoal-arm64-");
  const root = join(folder, "root");
  if (!process.env["SHOAL_NODE"]) {
    throw new Error("set SHOAL_NODE to bin/node of the official Node.js archive for arm64");
  }
  await extractRoot(root);
  const script = join(checkout, "script/package");
  await must(script, ["--arch", "arm64", folder], { timeoutMs: stepMs });
  const deb = (await readdir(folder)).find((name) => name.endsWith("_arm64.deb")) ?? "";
  guest = await Arm64Guest.boot(root, join(folder, deb));
  await guest.ready();
  await docker("import", await busyboxTar(folder, join(root, "usr/bin/busybox")), "busybox");
}, 3 * stepMs);

afterEach(({ task }) => {
  if (task.result?.state === "fail") process.stderr.write(guest?.console ?? "");
});

afterAll(async () => {
  await guest?.stop();
  await rm(folder, { recursive: true, force: true });
});

test("the daemon and its images report arm64", async () => {
  expect(await docker("info", "-f", "{{.Architecture}}")).toBe("aarch64");
  expect(await docker("version", "-f", "{{.Server.Arch}}")).toBe("arm64");
  expect(await docker("image", "inspect", "-f", "{{.Architecture}}", "busybox")).toBe("arm64");
});

test("docker run and docker exec start programs and return their exit codes", async () => {
  expect(await docker("run", "--rm", "busybox", "uname", "-m")).toBe("aarch64");
  const id = await docker("run", "-d", "--init", "--memory", "64m", "busybox", "sleep", "1d");
  const script = "cat - /sys/fs/cgroup/memory.max; exit 3";
  const args = ["exec", "-i", id, "sh", "-c", script];
  const result = await run("docker", args, { ...options(), input: "input\n" });
  expect(result).toMatchObject({ code: 3, out: "input\n67108864\n" });
  expect(await docker("exec", "-t", id, "tty")).toBe("/dev/pts/0");
  await docker("rm", "-f", id);
});

test.each([
  ["the default seccomp filter denies", [], /^Seccomp:\s2\n.*Operation not permitted$/],
  ["seccomp=unconfined allows", ["--security-opt", "seccomp=unconfined"], /^Seccomp:\s0\nallowed$/],
])("%s a new user namespace", async (_, flags, expected) => {
  const script = "grep Seccomp: /proc/self/status; unshare -U echo allowed 2>&1; true";
  expect(await docker("run", "--rm", ...flags, "busybox", "sh", "-c", script)).toMatch(expected);
});

test("a service responds on its published port from outside the guest, and by its name", async () => {
  await docker("swarm", "init");
  await docker("network", "create", "-d", "overlay", "--attachable", "front");
  await docker(
    ...["service", "create", "-d", "--no-resolve-image", "--name", "web", "--network", "front"],
    ...["-p", `${publishedPort}:80`, "busybox"],
    ...["sh", "-c", "uname -m > /www/index.html; exec httpd -f -h /www"],
  );
  const page = async () => {
    const signal = AbortSignal.timeout(5_000);
    return await (await fetch(`http://127.0.0.1:${guest?.ports.published}`, { signal })).text();
  };
  expect(await until("the published port", page, stepMs / 4)).toBe("aarch64\n");
  const client = ["run", "--rm", "--network", "front", "busybox"];
  expect(await docker(...client, "wget", "-qO-", "http://web")).toBe("aarch64");
});
