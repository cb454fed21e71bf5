/**
 * Implements `shoal machine ssh`, which runs a command or a shell in a machine. The machine does
 * not need an sshd.
 */

import { exitCode } from "./process.ts";
import type { Machines } from "./provision.ts";

/**
 * Runs a command in the machine and returns its exit code. As with ssh, `args` are joined with
 * spaces and passed to the machine's shell, and an empty list starts a login shell. The command
 * inherits the caller's stdio.
 */
export async function ssh(
  machines: Machines,
  name: string,
  args: readonly string[],
  tty: boolean,
): Promise<number> {
  const record = await machines.store.get(name);
  const argv =
    args.length === 0
      ? ["sh", "-c", 'exec "$(command -v bash || command -v sh)" -l']
      : ["sh", "-c", args.join(" ")];
  const child = machines
    .driver(record.driver)
    .spawn(record, argv, { stdio: ["inherit", "inherit", "inherit"], tty });
  return await exitCode(child);
}
