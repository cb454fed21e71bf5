import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { execute } from "./execute.ts";

const timeoutMs = 30_000;
const shell = (script: string, options = {}) =>
  execute("sh", ["-c", script], { timeoutMs, ...options });

function isRunning(pid: string): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z ");
  } catch {
    return false;
  }
}

test("it passes the input, and returns the output and the exit code", async () => {
  expect(await shell("cat", { input: "é" })).toMatchObject({ stdout: "é", problem: null });
  expect(await shell("echo no >&2; exit 3")).toMatchObject({ exitCode: 3, problem: "no" });
  expect(await shell("kill -9 $$")).toMatchObject({ exitCode: 137, problem: "exit status 137" });
});

test("a program that cannot be started is a result", async () => {
  expect(await execute("no-such-program", [], { timeoutMs })).toMatchObject({ outcome: "missing" });
  expect(await execute("true", ["\0"], { timeoutMs })).toMatchObject({ outcome: "not-started" });
});

test("the deadline ends a program that ignores SIGTERM, and its children", async () => {
  const result = await shell("trap '' TERM; sleep 600 & echo $!; wait", { timeoutMs: 1_000 });
  expect(result).toMatchObject({ outcome: "timed-out", problem: "it did not finish within 1 s" });
  expect(result.stdout).toMatch(/^\d+\n$/);
  await vi.waitFor(() => expect(isRunning(result.stdout.trim())).toBe(false), timeoutMs);
});

test("the deadline holds if a process outside the group keeps the output open", async () => {
  const result = await shell("setsid sleep 600 & echo $!", { timeoutMs: 1_000 });
  process.kill(Number.parseInt(result.stdout, 10), "SIGKILL");
  expect(result.outcome).toBe("timed-out");
});

test("endless output and an abort end the program", async () => {
  expect(await shell("yes", { outputBytesMax: 100 })).toMatchObject({ outcome: "overflowed" });
  const controller = new AbortController();
  const running = shell("sleep 600", { signal: controller.signal });
  controller.abort();
  expect(await running).toMatchObject({ outcome: "aborted" });
  expect(await shell("echo ran", { signal: controller.signal })).toMatchObject({ stdout: "" });
});
