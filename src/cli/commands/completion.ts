/** `shoal completion`: the script with which a shell completes commands and flags. */
import { failure } from "../../lib/errors.ts";
import type { CommandSpec } from "../command.ts";

const shells = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof shells)[number];

/** `script` writes it for a shell; only the whole program knows all its commands. */
export function completionCommand(script: (shell: Shell) => Promise<string>): CommandSpec {
  return {
    name: "completion",
    usage: `${shells.join("|")}`,
    summary: "Print the completion script of a shell",
    arguments: [1, 1],
    run: async ({ cli, args }) => {
      const shell = shells.find((one) => one === args[0]);
      if (shell === undefined) {
        throw failure("invalid", `no completion for "${args[0]}": ${shells.join(", ")}`);
      }
      cli.out.write(await script(shell));
      return 0;
    },
  };
}
