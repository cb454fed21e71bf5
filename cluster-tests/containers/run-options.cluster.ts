/**
 * Verifies that the options of `docker run` take effect on a real kernel. For each option, a
 * container on one node inspects itself.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const alone = ["run", "--rm", "--network", "none"];

beforeAll(async () => {
  node = await LoneNode.create("opts");
  await node.start();
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

/** Returns the output of a shell script in a container with these options. */
async function seen(options: readonly string[], script: string): Promise<string> {
  return await node.docker(...alone, ...options, "busybox", "busybox", "sh", "-c", script);
}

describe("one container", () => {
  test.each([
    [["--shm-size", "8m"], "busybox df /dev/shm | busybox tail -1", /^shm +8192 /],
    [["--ipc", "none"], "ls /dev/shm || echo none", /^none$/],
    [["--hostname", "h", "--domainname", "d"], "cat /proc/sys/kernel/*name", /^d\nh$/],
    [
      ["--tmpfs", "/t:size=2m,exec"],
      "grep ' /t ' /proc/mounts",
      /nosuid,nodev,relatime,size=2048k/,
    ],
    [["--device", "/dev/null:/dev/mine"], "echo x >/dev/mine && ls -l /dev/mine", /1, +3/],
    [["--read-only", "--tmpfs", "/tmp"], "touch /x || touch /tmp/x && echo only", /^only$/],
    [["--cap-drop", "ALL"], "grep CapEff /proc/self/status", /\t0{16}$/],
    [["--privileged"], "grep CapEff /proc/self/status; mount -t tmpfs x /tmp", /\t0{5}1f/],
    [[], "ls -A /.dockerenv /etc/mtab; cat /etc/mtab", /^\/.dockerenv\n\/etc\/mtab\noverlay \/ /],
    [["--init"], "busybox ps | grep 'PID\\| 1 '", /docker-init/],
    [["--pid", "host"], "busybox ps | grep -c shoald", /^[1-9]/],
    [["--sysctl", "net.ipv4.ip_forward=1"], "cat /proc/sys/net/ipv4/ip_forward", /^1$/],
  ])("%j", async (options, script, want) => {
    expect(await seen(options, script)).toMatch(want);
  });

  test.each([
    [["--device", "/dev/none"], 'adding custom device "/dev/none": no such file or directory'],
    [["--gpus", "all"], 'could not select device driver "" with capabilities: [[gpu]]'],
    [["--tmpfs", "/t:odd=1"], 'Invalid tmpfs option ["odd" "1"]'],
  ])("%j is refused", async (options, message) => {
    const { code, err } = await node.dockerRun(...alone, ...options, "busybox", "true");
    expect(code).toBeGreaterThan(0);
    expect(err).toContain(message);
  });
});

test("a container shares the PID, IPC and network namespaces of another, and exits independently", async () => {
  const owner = ["run", "-d", "--network", "none", "--ipc", "shareable", "--name", "owner"];
  await node.docker(...owner, "busybox", "sh", "-c", "echo shared >/dev/shm/f; exec sleep 1d");
  const joined = ["--pid", "--ipc", "--network"].flatMap((name) => [name, "container:owner"]);
  const options = ["run", "--rm", ...joined, "busybox", "busybox", "sh", "-c"];
  expect(await node.docker(...options, "cat /dev/shm/f; busybox ps")).toMatch(
    /^shared\n(?:.*\n)* +1 root +sleep 1d/,
  );
  // A leftover process is killed with its container, although the namespace still exists.
  await node.docker(...options, "sleep 5d & exit 0");
  expect(await node.processes("sleep 5d")).toEqual([]);
  expect(await node.processes("sleep 1d")).toHaveLength(1);
  await node.docker("rm", "-f", "owner");
});

test("a commit keeps a container's changes, and they no longer appear in `docker diff`", async () => {
  const change = "echo new >/new; rm /bin/wget; busybox chmod 700 /tmp";
  await node.docker("run", "--network", "none", "--name", "made", "busybox", "sh", "-c", change);
  const flags = ["--change", "ENV A=1", "--change", 'CMD ["cat","/new"]', "-m", "why"];
  const id = await node.docker("commit", ...flags, "made", "made:1");
  expect(await node.docker(...alone, "made:1")).toBe("new");
  const look = "ls /bin/wget; busybox stat -c %a /tmp; echo $A";
  const { out } = await node.dockerRun(...alone, "made:1", "sh", "-c", look);
  expect(out).toBe("700\n1\n");
  const format = ["--no-trunc", "--format", "{{.ID}} {{.Comment}}"];
  expect(await node.docker("history", ...format, "made:1")).toMatch(new RegExp(`^${id} why\n`));
  await node.docker("run", "--network", "none", "--name", "same", "made:1", "true");
  expect(await node.docker("diff", "same")).toBe("");
});
