/**
 * Tests container control with the Docker CLI, including stop, kill, pause, wait and attach.
 * Requires root, the built core and the Docker CLI.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";
import { runAtTerminal, runScript, startWithImage } from "./script-containers.ts";

const needsRoot = process.getuid?.() !== 0;

describe.skipIf(needsRoot)("docker and a container (needs root)", () => {
  let node: LoneNode;
  const docker = async (...args: readonly string[]) => await node.dockerRun(...args);
  const told = async (name: string, format: string) =>
    (await docker("inspect", "-f", format, name)).out.trim();
  beforeAll(async () => {
    node = await LoneNode.create("control");
    await startWithImage(node);
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("stop signals and then kills, wait returns the exit code, and events report each step", async () => {
    const since = String(Math.floor(Date.now() / 1000));
    const id = await runScript(
      node,
      "polite",
      "trap 'exit 3' TERM; echo up; while :; do sleep 0.05; done",
    );
    await expect.poll(async () => (await docker("logs", "polite")).out).toBe("up\n");
    const waiting = docker("wait", "polite");
    expect(await docker("stop", "polite")).toMatchObject({ code: 0, out: "polite\n" });
    expect((await waiting).out).toBe("3\n");
    await runScript(node, "deaf", "trap '' TERM; echo up; while :; do sleep 1; done");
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
    await runScript(
      node,
      "box",
      "trap 'echo hup' HUP; i=0; while :; do i=$((i+1)); echo $i >/n; sleep 0.01; done",
    );
    expect((await docker("pause", "box")).code).toBe(0);
    expect((await docker("ps")).out).toMatch(/Up .*\(Paused\)/);
    expect((await docker("exec", "box", "true")).err).toContain("is paused, unpause the container");
    expect((await docker("pause", "box")).err).toContain("is already paused");
    expect((await docker("unpause", "box")).code).toBe(0);
    expect((await docker("kill", "-s", "HUP", "box")).code).toBe(0);
    await expect.poll(async () => (await docker("logs", "box")).out).toBe("hup\n");
    expect((await docker("kill", "-s", "NOPE", "box")).err).toContain("invalid signal: NOPE");
    expect((await docker("update", "--memory", "32m", "--pids-limit", "50", "box")).code).toBe(0);
    expect(await told("box", "{{.HostConfig.Memory}} {{.HostConfig.PidsLimit}}")).toBe(
      "33554432 50",
    );
    const stats = await docker(
      "stats",
      "--no-stream",
      "--format",
      "{{.Name}} {{.MemUsage}} {{.PIDs}}",
    );
    expect(stats.out).toMatch(/^box \d.* \/ 32MiB \d+\n$/);
    type Stats = { memory_stats: { stats: { pgfault: number } } };
    const usage = await node.get<Stats>("/containers/box/stats?stream=0&one-shot=1");
    // Both cgroup versions count page faults.
    expect(usage.memory_stats.stats.pgfault).toBeGreaterThan(0);
    expect((await docker("rename", "box", "dd")).code).toBe(0);
    expect(await told("dd", "{{.Name}}")).toBe("/dd");
    expect((await docker("rm", "dd")).err).toContain("container is running: stop the container");
    expect((await docker("rm", "-f", "dd")).code).toBe(0);
    expect((await docker("inspect", "dd")).err).toContain("No such object: dd");
  });

  test("attach shows the container's output and forwards input", async () => {
    await runScript(node, "talker", 'read x; echo "got $x"; exit 4', "-i");
    // The Docker CLI waits for the container and exits with its code.
    expect((await node.dockerWithInput(["attach", "talker"], "one\n")).code).toBe(4);
    expect((await docker("logs", "talker")).out).toBe("got one\n");
    await runScript(node, "shell", "exec sh", "-it");
    const terminal = runAtTerminal(node, ["attach", "shell"]);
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
    await runScript(node, "init", script, "--init");
    expect((await docker("exec", "init", "cat", "/proc/1/comm")).out).toBe("docker-init\n");
    const zombies = "grep -l 'State:.*Z' /proc/[0-9]*/status; true";
    await expect.poll(async () => (await docker("exec", "init", "sh", "-c", zombies)).out).toBe("");
    await docker("stop", "init");
    expect(await told("init", "{{.State.ExitCode}}")).toBe("5");
  });
});
