/** `shoal completion` prints a shell completion script for commands, flags and the names of objects. */
import { failure } from "../../lib/errors.ts";
import type { CommandSpec } from "../command.ts";
import { type Shell, shells } from "../command.ts";

/**
 * Creates the command. The caller supplies `generateScript`, because only the caller has the full
 * command list.
 */
export function completionCommand(generateScript: (shell: Shell) => Promise<string>): CommandSpec {
  return {
    name: "completion",
    usage: `${shells.join("|")}`,
    summary: "Print a shell completion script",
    arguments: [1, 1],
    run: async ({ cli, args }) => {
      const shell = shells.find((name) => name === args[0]);
      if (shell === undefined) {
        throw failure(
          "invalid",
          `unsupported shell "${args[0]}": expected one of ${shells.join(", ")}`,
        );
      }
      cli.out.write(await generateScript(shell));
      return 0;
    },
  };
}
