/**
 * Verifies that `docker run` and related commands work as with dockerd, even while the daemon and
 * core are killed. Runs the Docker CLI against one real node.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const needsRoot = process.getuid?.() !== 0;

describe.skipIf(needsRoot)("docker run (needs root)", () => {
  let node: LoneNode;
  const docker = (args: readonly string[], input?: string) => node.dockerWithInput(args, input);
  const inspect = (name: string, format: string) => node.docker("inspect", "-f", format, name);
  const becomes = async (name: string, format: string, wanted: string) =>
    await until(`${name} to be ${wanted}`, async () =>
      (await inspect(name, format)) === wanted ? true : null,
    );

  beforeAll(async () => {
    node = await LoneNode.create("run");
    await node.start();
    await node.loadBusybox();
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("forwards all input and output, and returns the process's exit code", async () => {
    const text = "0123456789abcdef".repeat(65_536);
    const counted = await docker(["run", "--rm", "-i", "busybox", "wc", "-c"], text);
    expect(counted).toEqual({ code: 0, out: `${text.length}\n`, err: "" });
    const script = "yes | head -n 500000; echo no >&2; exit 7";
    const long = await docker(["run", "--rm", "busybox", "sh", "-c", script]);
    expect([long.code, long.out.length, long.err]).toEqual([7, 1_000_000, "no\n"]);
    expect(await node.docker("ps", "-aq")).toBe("");
  });

  test("a command that cannot start reports why, with a shell's exit codes", async () => {
    const missing = await docker(["run", "--rm", "busybox", "nosuch"]);
    expect(missing).toMatchObject({
      code: 127,
      out: "",
      err: expect.stringContaining('exec: "nosuch": executable file not found in $PATH'),
    });
    expect((await docker(["run", "--name", "failed", "busybox", "/etc/passwd"])).code).toBe(126);
    expect(await inspect("failed", "{{.State.Status}} {{.State.ExitCode}}")).toBe("created 126");
    const taken = await docker(["run", "--name", "failed", "busybox", "true"]);
    expect(taken.code).toBe(125);
    expect(taken.err).toContain('The container name "/failed" is already in use by container');
  });

  test("a container keeps its files across starts, and files can be copied before its first start", async () => {
    const count = "echo 1 >>/runs; cat /runs /given /data/given";
    await node.docker("create", "--name", "again", "-v", "/data", "busybox", "sh", "-c", count);
    const file = join(node.dataRoot, "engine-id.json");
    await node.docker("cp", file, "again:/given");
    await node.docker("cp", file, "again:/data/given");
    const once = await node.docker("start", "-a", "again");
    expect(await node.docker("start", "-a", "again")).toBe(`1\n${once}`);
    expect(await node.docker("diff", "again")).toBe("A /data\nA /given\nA /runs");
    const shared = ["run", "--rm", "--volumes-from", "again", "busybox", "cat", "/data/given"];
    expect(once).toContain(await node.docker(...shared));
  });

  test("supports a container without a network and with a read-only root", async () => {
    const options = ["--network", "none", "--read-only", "-v", "sealed:/data"];
    await node.docker("run", "-d", "--name", "sealed", ...options, "busybox", "sleep", "600");
    const file = join(node.dataRoot, "engine-id.json");
    await node.docker("cp", file, "sealed:/data/given");
    expect(await node.docker("exec", "sealed", "ls", "/data")).toBe("given");
    await expect(node.docker("cp", file, "sealed:/")).rejects.toThrow("marked read-only");
    await node.docker("network", "disconnect", "none", "sealed");
    await node.docker("network", "connect", "bridge", "sealed");
    expect(await node.docker("exec", "sealed", "ls", "/sys/class/net")).toBe("eth0\nlo");
    await node.docker("rm", "-f", "-v", "sealed");
  });

  test("restart policies restart a container until the user stops it", async () => {
    const state = "{{.RestartCount}} {{.State.Status}}";
    const failing = ["busybox", "sh", "-c", "echo run; exit 3"];
    await node.docker("run", "-d", "--name", "thrice", "--restart", "on-failure:2", ...failing);
    await becomes("thrice", state, "2 exited");
    expect(await node.docker("logs", "thrice")).toBe("run\nrun\nrun");
    await node.docker("run", "-d", "--name", "ever", "--restart", "always", ...failing);
    await becomes("ever", "{{.State.Restarting}} {{ge .RestartCount 3}}", "true true");
    await node.docker("stop", "ever");
    expect(await inspect("ever", "{{.State.Status}}")).toBe("exited");
  });

  test("containers survive the daemon and core, and exits during the outage are recorded", async () => {
    const start = async (name: string, options: readonly string[], script: string) =>
      await node.docker("run", "-d", "--name", name, ...options, "busybox", "sh", "-c", script);
    const waits = "until test -e /go; do sleep 0.1; done";
    await start("stays", ["-p", "8080:80"], "exec httpd -f -p 80 -h /etc");
    await start("ended", [], `${waits}; exit 5`);
    await start("gone", ["--rm"], waits);
    await start(
      "back",
      ["--restart", "on-failure"],
      `test -e /go && exec sleep 1d; ${waits}; exit 4`,
    );
    const address = "{{.NetworkSettings.Networks.bridge.IPAddress}}";
    const before = await inspect("stays", address);
    const pids = await Promise.all(
      ["ended", "gone", "back"].map((name) => inspect(name, "{{.State.Pid}}")),
    );
    await node.stop("KILL");
    for (const pid of pids) await node.inside("touch", `/proc/${pid}/root/go`);
    await until("their programs to end", async () => {
      const found = await Promise.all(
        pids.map((pid) => node.tryInside("test", "-e", `/proc/${pid}`)),
      );
      return found.every(({ code }) => code !== 0) ? true : null;
    });
    await node.start();
    expect(await inspect("ended", "{{.State.Status}} {{.State.ExitCode}}")).toBe("exited 5");
    expect((await docker(["inspect", "gone"])).code).toBe(1);
    await becomes("back", "{{.State.Status}} {{.RestartCount}}", "running 1");
    const [core = ""] = await node.processes("[^ ]*shoal-core serve .*");
    await node.inside("kill", "-KILL", core);
    expect((await docker(["run", "--rm", "busybox", "echo", "on"])).out).toBe("on\n");
    expect(await inspect("stays", address)).toBe(before);
    const read = ["wget", "-qO-", `http://${before}/hostname`];
    const hostname = (await inspect("stays", "{{.Id}}")).slice(0, 12);
    expect(await node.docker("run", "--rm", "busybox", ...read)).toBe(hostname);
    const published = await node.inside("wget", "-qO-", `http://${node.address}:8080/hostname`);
    expect(published).toBe(hostname);
  });
});
