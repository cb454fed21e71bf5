/** Asks before a command removes something. */
import type { Cli } from "./cli.ts";
import type { Flags } from "./flag.ts";

/** Prompts the user for confirmation. -y and -f skip the prompt. */
export async function confirmAction(cli: Cli, flags: Flags): Promise<boolean> {
  if (flags.isEnabled("y") || flags.isEnabled("force")) return true;
  const { createInterface } = await import("node:readline/promises");
  const prompt = createInterface({ input: cli.input(), output: cli.raw.out });
  try {
    // Treat end of input, such as from /dev/null, as "no".
    const endOfInput = new Promise<string>((resolve) => prompt.once("close", () => resolve("")));
    const answer = await Promise.race([prompt.question("Are you sure? (y/n): "), endOfInput]);
    return /^y(es)?$/i.test(answer.trim());
  } finally {
    prompt.close();
  }
}
