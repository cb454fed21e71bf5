/**
 * Tests that the sender's output arrives even if the receiver starts late. Delays the lookup of the
 * receiver's machine.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { deltaCommand } from "./delta.ts";
import type { Machines } from "./provision.ts";
import { scp } from "./scp.ts";

/** Long enough for the sender of a small file to exit before the receiver starts. */
const lateMs = 400;

test("delivers the data of a sender that exits before the receiver starts", async () => {
  const folder = mkdtempSync(join(tmpdir(), "shoal-scp-"));
  try {
    const from = join(folder, "from");
    const to = join(folder, "to");
    writeFileSync(from, "hello\n");
    const machines = {
      store: {
        get: () =>
          new Promise((resolve) => {
            setTimeout(() => resolve({ driver: "here" }), lateMs);
          }),
      },
      driver: () => ({
        spawn: (_: unknown, [program = "", ...rest]: string[], options: object) =>
          spawn(program, rest, options),
      }),
    } as unknown as Machines;
    await scp(machines, { machine: null, path: from }, { machine: "late", path: to }, false);
    expect(readFileSync(to, "utf8")).toBe("hello\n");
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("rsync reaches machines through the remote shell command, and copies directories only if recursive", () => {
  const remoteShell = ["node", "/a b/shoal", "machine", "ssh"];
  const [from, to] = [
    { machine: null, path: "/x" },
    { machine: "m1", path: "/y" },
  ];
  const words = deltaCommand(from, to, { recursive: true, quiet: true, remoteShell });
  expect(words.slice(words.indexOf("--rsh"))).toEqual([
    ...["--rsh", "node '/a b/shoal' machine ssh", "--", "/x", "m1:/y"],
  ]);
  expect(words).toContain("--recursive");
  expect(deltaCommand(to, from, { recursive: false, quiet: true, remoteShell })).not.toContain(
    "--recursive",
  );
});
