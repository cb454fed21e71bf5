/** Tests `--log-copies 2` on a manager and two workers, through a power cut, a partition and a removal. */
import { stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { checkNumbers, NumberedLines } from "../lib/numbered-lines.ts";
import { testSwarm } from "../lib/test-swarm.ts";

describe.runIf(isLong)("a swarm with two copies of each log", () => {
  const swarm = testSwarm("logcopy", 1, 2);
  const logs = new NumberedLines(swarm);
  const { manager, docker, shoal } = logs;
  const [first = "", second = ""] = swarm.workers;
  const rotation = [
    "--log-driver",
    "json-file",
    "--log-opt",
    "max-size=8k",
    "--log-opt",
    "max-file=1",
  ];
  const warnings = (machine: string) => swarm.docker(machine, "info", "-f", "{{.Warnings}}");

  /** Returns the ID of a task that has printed 200 lines. */
  async function start(name: string, machine: string, ...flags: string[]): Promise<string> {
    const once = ["--restart-condition", "none", "--constraint", `node.hostname==${machine}`];
    await logs.create(name, ...once, ...flags);
    return (await until("lines", async () => (await logs.search(name)).lines[200] ?? null)).TaskID;
  }

  test("a node without a partner says so, and the advised command helps", async () => {
    await shoal("swarm", "update", "--log-copies", "2", "--log-partners", "node.labels.logs==yes");
    await until("a warning", async () => /--log-partners/.test(await warnings(first)) || null);
    await shoal("swarm", "update", "--log-partners", "");
    await until("no warning", async () => !/have no copy/.test(await warnings(first)) || null);
  });

  test("a power cut loses at most 2 s of lines, also after the node is back", async () => {
    const taskId = await start("cut", first);
    await swarm.machine("kill", first);
    const path = join(swarm.storage, "machines", first, "data/logs/tasks", taskId, "1.log");
    const { mtimeMs: lastWriteMs, size } = await stat(path);
    const { code, err, lines } = await logs.search("cut");
    expect(code).toBe(1);
    expect(err).toMatch(/node logcopy-w1 is .*the copy of its logs on logcopy-\w+ ends at 20/);
    checkNumbers(lines);
    expect(lastWriteMs - Date.parse(lines.at(-1)?.Time ?? "")).toBeLessThan(2_000);

    // A real power cut also loses the part of the file that was only in memory.
    await truncate(path, Math.floor(size / 2));
    await swarm.machine("start", first);
    const after = await until("a complete answer", async () => {
      const outcome = await logs.search("cut");
      return outcome.code === 0 ? outcome : null;
    });
    expect(after.lines).toEqual(lines);
    await docker("service", "rm", "cut");
  });

  test("a partition loses nothing after it heals, and the copy outlives the node", async () => {
    const taskId = await start("apart", second, ...rotation);
    await swarm.machine("fault", second, "partition");
    await swarm.nodeIs(manager, second, "down");
    const during = await logs.search("apart");
    expect(during.err).toContain(`node ${second} is down; the copy of its logs`);
    expect(checkNumbers(during.lines)).toEqual([]);
    await swarm.machine("heal");
    await swarm.allReady(manager);
    await docker("service", "scale", "-d", "apart=0");
    const complete = await until("the end", async () => {
      const { code, lines } = await logs.search("apart");
      return code === 0 && lines.at(-1)?.Text.startsWith("end") ? lines : null;
    });
    expect(checkNumbers(complete)).toEqual([taskId]);

    // A line that is written later shows that the partner has caught up.
    await start("later", second);
    await swarm.machine("kill", second);
    await swarm.nodeIs(manager, second, "down");
    await docker("node", "rm", second);
    const { err, lines } = await logs.search("apart");
    expect(err).toContain(`node ${second} has been removed; the copy of its logs`);
    expect(lines).toEqual(complete);
    const { out } = await swarm.dockerRun(manager, ["service", "logs", "--since", "1h", "apart"]);
    expect(out.trim().split("\n")).toHaveLength(complete.length);
  }, 120_000);
});
