/** The files of a context that a build reads: no others need to be sent. */
import type { Instruction } from "./instructions.ts";
import { onLine } from "./parse-error.ts";
import { readRunMount } from "./run-mount.ts";

/** Paths and patterns in the context that the instructions name; null: all of it. */
export function contextPaths(instructions: readonly Instruction[]): readonly string[] | null {
  const paths = new Set<string>();
  for (const instruction of instructions) {
    for (const source of sourcesOf(instruction)) {
      const path = source
        .split("/")
        .filter((part) => part !== "" && part !== ".")
        .join("/");
      // A variable may stand for anything.
      if (path === "" || /[$\\]|(^|\/)\.\.(\/|$)/.test(path)) return null;
      paths.add(path);
    }
  }
  return [...paths];
}

function sourcesOf(instruction: Instruction): readonly string[] {
  if (instruction.kind === "copy" || instruction.kind === "add") {
    const { from, sources } = instruction;
    return from === null
      ? sources.filter((source) => !/^(https?|git):\/\/|^git@/i.test(source))
      : [];
  }
  if (instruction.kind !== "run") return [];
  return instruction.mounts.flatMap((mount) => {
    const { type, from, source } = onLine(instruction.line, () =>
      readRunMount(mount, (word) => word),
    );
    return type === "bind" && from === null ? [source] : [];
  });
}
