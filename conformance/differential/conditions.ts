/** Patterns and conditions that the lists of intended differences share. */
import type { Rule } from "./rules.ts";

export const onInternal: RegExp = /network create .*--internal/;
export const inService: RegExp = /docker service create/;
export const endpoint = (field: string): RegExp =>
  new RegExp(`^NetworkSettings\\.Networks\\.\\w+\\.(${field})$`);

/** Returns a condition: the command that created the observed container matches `option`. */
export function createdWith(option: RegExp): NonNullable<Rule["unless"]> {
  return (_, history) => {
    const commands = history.split("\n");
    const name = /^docker (exec|container inspect) side\b/.test(commands.at(-1) ?? "")
      ? "side"
      : "(one|web)";
    return commands.some(
      (command) =>
        new RegExp(`--name ${name} |^docker service update`).test(command) && option.test(command),
    );
  };
}
