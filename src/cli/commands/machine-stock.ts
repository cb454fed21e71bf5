/** The flags of `shoal machine create` for virtual machines that boot a stock operating system. */
import { readFileSync } from "node:fs";
import { errorMessage, failure } from "../../lib/errors.ts";
import { parseStockSystem, type StockGuest, stockSystems } from "../../tools/machine/record.ts";
import type { Cli } from "../cli.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { driverName } from "../machines.ts";

export const stockFlags: readonly FlagSpec[] = [
  {
    name: "os",
    kind: "string",
    help: `Boot a stock server with systemd (${stockSystems.join(", ")}); qemu driver only`,
  },
  {
    name: "user-data",
    kind: "string",
    shown: "FILE",
    help: "User data for cloud-init; requires --os",
  },
  { name: "no-provision", kind: "bool", help: "Do not install Shoal; requires --os" },
];

/**
 * Parses the flags for a stock operating system, or returns null if --os is not set.
 * `provisioningFlags` lists the flags that conflict with --no-provision. Throws `invalid` for a
 * conflict.
 */
export function stockGuest(
  cli: Cli,
  flags: Flags,
  provisioningFlags: readonly string[],
): StockGuest | null {
  const os = flags.text("os");
  if (os === null) {
    const stockFlag = stockFlags.find(({ name }) => flags.has(name));
    if (stockFlag === undefined) return null;
    throw failure("invalid", `--${stockFlag.name} requires --driver qemu and --os`);
  }
  const driver = driverName(cli, flags);
  if (driver !== "qemu") throw failure("invalid", `--os requires the qemu driver, not ${driver}`);
  const provision = !flags.isEnabled("no-provision");
  const conflictingFlag = provisioningFlags.find((name) => flags.has(name));
  if (!provision && conflictingFlag !== undefined) {
    throw failure(
      "invalid",
      `--${conflictingFlag} has no effect with --no-provision: remove one of them`,
    );
  }
  return {
    system: parseStockSystem(os),
    userData: readUserData(flags.text("user-data")),
    provision,
  };
}

function readUserData(file: string | null): string | null {
  try {
    return file === null ? null : readFileSync(file, "utf8");
  } catch (error) {
    throw failure("invalid", `reading --user-data ${file}: ${errorMessage(error)}`, error);
  }
}
