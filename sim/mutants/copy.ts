/**
 * Creates JavaScript copies of the simulator, the conformance runner and all their imports, either
 * unmodified or with one mutant applied.
 */
import { cpSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { transformSync } from "rolldown/utils";
import { applyChange, findStaleReason } from "./change.ts";
import type { Mutant } from "./mutants.ts";

const entryPoints = ["sim/run.ts", "conformance/run.ts"];
const relativeImportPattern = /(?<=\b(?:from |import |import\()")(\.[^"]+)\.ts(?=")/g;

export interface Copy {
  readonly directory: string;
  /** The copied sources, keyed by their path relative to the checkout. */
  readonly sources: ReadonlyMap<string, string>;
}

/**
 * Compiles the entry points and their imports from the checkout `root` into `directory`, without
 * type checking.
 */
export function createCopy(root: string, directory: string): Copy {
  const sources = new Map<string, string>();
  const queue = [...entryPoints];
  for (let file = queue.pop(); file !== undefined; file = queue.pop()) {
    if (sources.has(file)) continue;
    const text = readFileSync(join(root, file), "utf8");
    sources.set(file, text);
    queue.push(...compile(directory, file, text));
  }
  writeFileSync(join(directory, "package.json"), '{"type":"module"}\n');
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  return { directory, sources };
}

/**
 * Copies `original` to `directory` and applies `mutant`. Throws if the mutant no longer matches the
 * source.
 */
export function createMutatedCopy(original: Copy, mutant: Mutant, directory: string): void {
  const text = applyMutant(mutant, original.sources.get(mutant.file));
  cpSync(original.directory, directory, { recursive: true, verbatimSymlinks: true });
  compile(directory, mutant.file, text);
}

/** Removes a copy, which may be incomplete. */
export function removeCopy(directory: string): void {
  rmSync(directory, { recursive: true, force: true });
}

/**
 * Applies the mutant to `text`, the source of `mutant.file`. Throws unless the text to replace
 * occurs exactly once.
 */
export function applyMutant(mutant: Mutant, text: string | undefined): string {
  const staleError = (reason: string): Error =>
    new Error(
      `the mutant ${mutant.name} no longer matches ${mutant.file}: ${reason}. Update sim/mutants/mutants.ts.`,
    );
  if (text === undefined) throw staleError("the simulator does not import that file");
  const staleReason = findStaleReason(mutant, text);
  if (staleReason !== null) throw staleError(staleReason);
  return applyChange(mutant, text);
}

/** Writes the JavaScript of one file, and returns the files that it imports. */
function compile(directory: string, file: string, text: string): readonly string[] {
  const { code, errors } = transformSync(file, text, {
    tsconfig: false,
    typescript: { onlyRemoveTypeImports: true },
  });
  if (errors.length > 0) throw new Error(`compiling ${file}: ${errors[0]?.message}`);
  const outputPath = join(directory, file.replace(/\.ts$/, ".js"));
  mkdirSync(dirname(outputPath), { recursive: true });
  writeFileSync(outputPath, code.replace(relativeImportPattern, "$1.js"));
  return (code.match(relativeImportPattern) ?? []).map((path) => join(dirname(file), path));
}
