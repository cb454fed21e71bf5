/** Determines which context files a build reads, so that the client can skip the rest. */
import type { Instruction } from "./instructions.ts";
import { withLineNumber } from "./parse-error.ts";
import { readRunMount } from "./run-mount.ts";

/**
 * Returns the context paths and patterns that the instructions use, or null if the whole context is
 * needed.
 */
export function contextPaths(instructions: readonly Instruction[]): readonly string[] | null {
  const paths = new Set<string>();
  for (const instruction of instructions) {
    for (const source of contextSources(instruction)) {
      const path = source
        .split("/")
        .filter((part) => part !== "" && part !== ".")
        .join("/");
      // A variable can expand to any path.
      if (path === "" || /[$\\]|(^|\/)\.\.(\/|$)/.test(path)) return null;
      paths.add(path);
    }
  }
  return [...paths];
}

function contextSources(instruction: Instruction): readonly string[] {
  if (instruction.kind === "copy" || instruction.kind === "add") {
    const { from, sources } = instruction;
    return from === null
      ? sources.filter((source) => !/^(https?|git):\/\/|^git@/i.test(source))
      : [];
  }
  if (instruction.kind !== "run") return [];
  return instruction.mounts.flatMap((mount) => {
    const { type, from, source } = withLineNumber(instruction.line, () =>
      readRunMount(mount, (word) => word),
    );
    return type === "bind" && from === null ? [source] : [];
  });
}
