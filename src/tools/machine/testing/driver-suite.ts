/**
 * Conformance checks for machine drivers. A test runs each one with its own driver and machine. The
 * checks are independent of the test runner.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { Driver } from "../driver.ts";
import { exitCode } from "../process.ts";
import type { MachineRecord } from "../record.ts";

export interface DriverCheck {
  readonly name: string;
  /** `machine` has a record but no resources yet. The check cleans up after itself. */
  run(driver: Driver, machine: MachineRecord): Promise<void>;
}

export const driverChecks: readonly DriverCheck[] = [
  {
    name: "removing a machine that was never created succeeds",
    run: async (driver, machine) => {
      await driver.remove(machine);
      await driver.remove(machine);
      strictEqual(await driver.state(machine), "Stopped");
    },
  },
  {
    name: "create, start, stop, start, kill and remove are idempotent",
    run: async (driver, machine) => {
      await driver.preCreateCheck(machine);
      const expected = [
        ["create", "Stopped"],
        ["start", "Running"],
        ["stop", "Stopped"],
        ["start", "Running"],
        ["kill", "Stopped"],
        ["remove", "Stopped"],
      ] as const;
      for (const [verb, state] of expected) {
        await driver[verb](machine);
        await driver[verb](machine);
        strictEqual(await driver.state(machine), state, `after ${verb}`);
      }
    },
  },
  {
    name: "a running machine can be removed",
    run: async (driver, machine) => {
      await driver.create(machine);
      await driver.start(machine);
      await driver.remove(machine);
      strictEqual(await driver.state(machine), "Stopped");
    },
  },
  {
    name: "a command's output, input, exit code and arguments are preserved",
    run: async (driver, machine) => {
      await driver.create(machine);
      await driver.start(machine);
      try {
        const result = await runCommand(
          driver,
          machine,
          ["sh", "-c", 'cat; echo "$0|$1"; exit 7', "a b", "c'd"],
          "in\n",
        );
        deepStrictEqual(result, { code: 7, text: "in\na b|c'd\n" });
        const host = await runCommand(driver, machine, ["hostname"], "");
        deepStrictEqual(host, { code: 0, text: `${machine.name}\n` });
      } finally {
        await driver.remove(machine);
      }
    },
  },
  {
    name: "a machine keeps its assigned address after a power loss",
    run: async (driver, machine) => {
      await driver.create(machine);
      await driver.start(machine);
      try {
        const listAddresses = ["ip", "-4", "-o", "addr"];
        const before = await runCommand(driver, machine, listAddresses, "");
        ok(before.text.includes(` ${driver.address(machine)}/`), before.text);
        await driver.kill(machine);
        await driver.start(machine);
        const later = await runCommand(driver, machine, listAddresses, "");
        ok(later.text.includes(` ${driver.address(machine)}/`), later.text);
      } finally {
        await driver.remove(machine);
      }
    },
  },
  {
    name: "a stopped machine cannot run commands",
    run: async (driver, machine) => {
      await driver.create(machine);
      try {
        let spawnError: unknown = null;
        try {
          driver.spawn(machine, ["true"], { stdio: "ignore", tty: false });
        } catch (error) {
          spawnError = error;
        }
        strictEqual((spawnError as { code?: unknown } | null)?.code, "failed-precondition");
      } finally {
        await driver.remove(machine);
      }
    },
  },
];

async function runCommand(
  driver: Driver,
  machine: MachineRecord,
  argv: readonly string[],
  input: string,
): Promise<{ readonly code: number; readonly text: string }> {
  const child = driver.spawn(machine, argv, { stdio: ["pipe", "pipe", "inherit"], tty: false });
  const chunks: Buffer[] = [];
  child.stdout?.on("data", (chunk: Buffer) => chunks.push(chunk));
  // A process that does not read stdin may exit before its input is written.
  child.stdin?.on("error", () => child.stdin?.destroy());
  child.stdin?.end(input);
  const code = await exitCode(child);
  return { code, text: Buffer.concat(chunks).toString("utf8") };
}
