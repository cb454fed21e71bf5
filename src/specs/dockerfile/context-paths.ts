/** Determines which context files a build reads, so that the client can skip the rest. */
import type { Instruction } from "./instructions.ts";
import { withLineNumber } from "./parse-error.ts";
import { isPathPattern } from "./path-match.ts";
import { readMountSource } from "./run-mount.ts";

/**
 * Returns the context paths and patterns that the instructions use, or null if the whole context is
 * needed.
 */
export function contextPaths(instructions: readonly Instruction[]): readonly string[] | null {
  const paths = new Set<string>();
  // With a tmpfs mount, BuildKit loads all files, and so finds a directory in which nothing matches.
  const needsDirectories = instructions.some(hasTmpfsMount);
  for (const instruction of instructions) {
    for (const source of contextSources(instruction)) {
      const path = source
        .split("/")
        .filter((part) => part !== "" && part !== ".")
        .join("/");
      // The expansion of a word can give any path.
      if (path === "" || /["'`$\\]|(^|\/)\.\.(\/|$)/.test(path)) return null;
      paths.add(needsDirectories ? cutAtWildcard(path) || path : path);
    }
  }
  return [...paths];
}

function contextSources(instruction: Instruction): readonly string[] {
  if (instruction.kind === "copy" || instruction.kind === "add") {
    const { from, sources, keepsParents } = instruction;
    if (from !== null) return [];
    return sources
      .filter((source) => !/^(https?|git):\/\/|^git@/i.test(source))
      .map((source) => (keepsParents ? cutAtInnerDoubleStar(source) : source));
  }
  if (instruction.kind !== "run") return [];
  return instruction.mounts.flatMap((mount) => {
    const { type, from, source } = withLineNumber(instruction.line, () => readMountSource(mount));
    // The source of a mount is no pattern, and a variable may make any mount a bind mount.
    const path = isPathPattern(source) ? "" : source;
    return (type === "bind" || type.includes("$")) && from === null ? [path] : [];
  });
}

function hasTmpfsMount(instruction: Instruction): boolean {
  if (instruction.kind !== "run") return false;
  const read = (mount: string) => withLineNumber(instruction.line, () => readMountSource(mount));
  return instruction.mounts.some((mount) => read(mount).type === "tmpfs");
}

function cutAtWildcard(pattern: string): string {
  const names = pattern.split("/");
  const index = names.findIndex(isPathPattern);
  return index < 0 ? pattern : names.slice(0, index).join("/");
}

/** With `--parents`, a name such as `**.md` matches at any depth, which clients do not know. */
function cutAtInnerDoubleStar(pattern: string): string {
  const names = pattern.split("/");
  const index = names.findIndex((name) => name !== "**" && name.includes("**"));
  return index < 0 ? pattern : names.slice(0, index).join("/");
}
