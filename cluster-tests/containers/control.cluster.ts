/**
 * Tests container control with the Docker CLI, including stop, kill, pause, wait and attach.
 * Requires root, the built core and the Docker CLI.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type EngineApi, openEngineApi } from "../lib/engine-api.ts";
import { missing } from "../lib/engine-node.ts";

describe.skipIf(missing !== null)(`docker and a container (needs: ${missing})`, () => {
  let api: EngineApi;
  const docker = async (...args: readonly string[]) => await api.docker(args);
  const told = async (name: string, format: string) =>
    (await docker("inspect", "-f", format, name)).out.trim();
  beforeAll(async () => {
    api = await openEngineApi("control");
  });
  afterAll(async () => {
    await api?.close();
  });

  test("stop signals and then kills, wait returns the exit code, and events report each step", async () => {
    const since = String(Math.floor(Date.now() / 1000));
    const id = await api.run("polite", "trap 'exit 3' TERM; echo up; while :; do sleep 0.05; done");
    await expect.poll(async () => (await docker("logs", "polite")).out).toBe("up\n");
    const waiting = docker("wait", "polite");
    expect(await docker("stop", "polite")).toMatchObject({ code: 0, out: "polite\n" });
    expect((await waiting).out).toBe("3\n");
    await api.run("deaf", "trap '' TERM; echo up; while :; do sleep 1; done");
    await docker("stop", "-t", "0", "deaf");
    expect(await told("deaf", "{{.State.ExitCode}}")).toBe("137");
    const until = String(Math.ceil(Date.now() / 1000));
    const format = "{{.Action}} {{.Actor.Attributes.signal}} {{.Actor.Attributes.exitCode}}";
    const events = await docker(
      ...["events", "--since", since, "--until", until, "--filter", `container=${id.slice(0, 12)}`],
      ...["--format", format],
    );
    const none = "<no value>";
    expect(events.out.trim().split("\n")).toEqual([
      `create ${none} ${none}`,
      `start ${none} ${none}`,
      `kill 15 ${none}`,
      `die ${none} 3`,
      `stop ${none} ${none}`,
    ]);
    expect((await docker("kill", "polite")).err).toMatch(
      /cannot kill container: polite.*not running/,
    );
    expect(await docker("rm", "polite", "deaf")).toMatchObject({ code: 0 });
    expect((await docker("ps", "-aq")).out).toBe("");
  });

  test("pause, signals, rename, update and stats work", async () => {
    await api.run(
      "c",
      "trap 'echo hup' HUP; i=0; while :; do i=$((i+1)); echo $i >/n; sleep 0.01; done",
    );
    expect((await docker("pause", "c")).code).toBe(0);
    expect((await docker("ps")).out).toMatch(/Up .*\(Paused\)/);
    expect((await docker("exec", "c", "true")).err).toContain("is paused, unpause the container");
    expect((await docker("pause", "c")).err).toContain("is already paused");
    expect((await docker("unpause", "c")).code).toBe(0);
    expect((await docker("kill", "-s", "HUP", "c")).code).toBe(0);
    await expect.poll(async () => (await docker("logs", "c")).out).toBe("hup\n");
    expect((await docker("kill", "-s", "NOPE", "c")).err).toContain("invalid signal: NOPE");
    expect((await docker("update", "--memory", "32m", "--pids-limit", "50", "c")).code).toBe(0);
    expect(await told("c", "{{.HostConfig.Memory}} {{.HostConfig.PidsLimit}}")).toBe("33554432 50");
    const stats = await docker(
      "stats",
      "--no-stream",
      "--format",
      "{{.Name}} {{.MemUsage}} {{.PIDs}}",
    );
    expect(stats.out).toMatch(/^c \d.* \/ 32MiB \d+\n$/);
    const usage = await api.node.engine.control.usage("c");
    // Both cgroup versions count page faults.
    expect(usage?.memory.details?.["pgfault"]).toBeGreaterThan(0);
    expect((await docker("rename", "c", "dd")).code).toBe(0);
    expect(await told("dd", "{{.Name}}")).toBe("/dd");
    expect((await docker("rm", "dd")).err).toContain("container is running: stop the container");
    expect((await docker("rm", "-f", "dd")).code).toBe(0);
    expect((await docker("inspect", "dd")).err).toContain("No such object: dd");
  });

  test("attach shows the container's output and forwards input", async () => {
    await api.run("talker", 'read x; echo "got $x"; exit 4', { openStdin: true });
    // The Docker CLI waits for the container and exits with its code.
    expect((await api.docker(["attach", "talker"], "one\n")).code).toBe(4);
    expect((await docker("logs", "talker")).out).toBe("got one\n");
    await api.run("shell", "exec sh", { openStdin: true, tty: true });
    const terminal = api.atTerminal(["attach", "shell"]);
    let shown = "";
    terminal.stdout?.on("data", (chunk) => {
      shown += chunk;
    });
    const closed = new Promise((resolve) => terminal.on("close", resolve));
    terminal.stdin?.write("echo $((6*7))\n");
    await expect.poll(() => shown).toContain("42");
    terminal.stdin?.write("\u0010\u0011");
    await closed;
    expect(await told("shell", "{{.State.Status}}")).toBe("running");
  });

  test("an init process reaps orphans and forwards signals", async () => {
    const script = "trap 'echo bye; exit 5' TERM; (sleep 0.01 &); while :; do sleep 0.05; done";
    await api.run("init", script, { init: true });
    expect((await docker("exec", "init", "cat", "/proc/1/comm")).out).toBe("docker-init\n");
    const zombies = "grep -l 'State:.*Z' /proc/[0-9]*/status; true";
    await expect.poll(async () => (await docker("exec", "init", "sh", "-c", zombies)).out).toBe("");
    await docker("stop", "init");
    expect(await told("init", "{{.State.ExitCode}}")).toBe("5");
  });
});
