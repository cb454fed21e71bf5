import { linkSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findDaemon } from "./processes.ts";

interface Process {
  readonly pid: number;
  readonly startTicks: number;
  readonly command?: string;
  readonly uid?: number;
  readonly isInOtherNamespace?: boolean;
}

const daemon: Process = { pid: 53, startTicks: 900 };

/** Creates a directory with the files that /proc has for these processes. */
function createProc(processes: readonly Process[]): string {
  const proc = mkdtempSync(join(tmpdir(), "shoal-proc-"));
  onTestFinished(() => rmSync(proc, { recursive: true }));
  mkdirSync(join(proc, "self/net"), { recursive: true });
  writeFileSync(join(proc, "self/net/dev"), "");
  for (const { pid, startTicks, command, uid = 0, isInOtherNamespace } of processes) {
    const path = (name: string) => join(proc, String(pid), name);
    const words = (command ?? "node --no-concurrent-marking /usr/bin/shoald --debug").split(" ");
    mkdirSync(path("net"), { recursive: true });
    writeFileSync(path("cmdline"), `${words.join("\0")}\0`);
    writeFileSync(path("status"), `Name:\tnode\nUid:\t${uid}\t${uid}\t${uid}\t${uid}\n`);
    writeFileSync(path("stat"), `${pid} (a) name) S ${"0 ".repeat(18)}${startTicks} 4096 1\n`);
    if (isInOtherNamespace) writeFileSync(path("net/dev"), "");
    else linkSync(join(proc, "self/net/dev"), path("net/dev"));
  }
  return proc;
}

test.for<[string, Process]>([
  ["a child that has not executed its program yet", { pid: 120, startTicks: 1_200 }],
  ["such a child with a reused, lower PID", { pid: 7, startTicks: 1_200 }],
  ["a second shoald", { pid: 100, startTicks: 1_200, command: "node /usr/bin/shoald --validate" }],
  ["another program", { pid: 10, startTicks: 5, command: "node app.js shoald" }],
  ["a process of another user", { pid: 10, startTicks: 5, uid: 1000 }],
  ["the daemon of another namespace", { pid: 10, startTicks: 5, isInOtherNamespace: true }],
])("the daemon is found beside %s", ([, other]) => {
  expect(findDaemon(createProc([daemon, other]))).toEqual({ pid: 53, args: ["--debug"] });
});

test("a host without a daemon has none", () => {
  expect(findDaemon(createProc([{ ...daemon, command: "sleep 1" }]))).toBeNull();
});
