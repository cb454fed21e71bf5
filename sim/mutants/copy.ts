/**
 * Creates JavaScript copies of the simulator, the conformance runner and all their imports, either
 * unmodified or with one mutant applied.
 */
import { cpSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import ts from "typescript";
import { applyChange, findStaleReason } from "./change.ts";
import type { Mutant } from "./mutants.ts";

const entryPoints = ["sim/run.ts", "conformance/run.ts"];

export interface Copy {
  readonly folder: string;
  /** The copied sources, keyed by their path relative to the checkout. */
  readonly sources: ReadonlyMap<string, string>;
}

/**
 * Compiles the entry points and their imports from the checkout `root` into `folder`, without type
 * checking.
 */
export function createCopy(root: string, folder: string): Copy {
  const sources = new Map<string, string>();
  const queue = [...entryPoints];
  for (let file = queue.pop(); file !== undefined; file = queue.pop()) {
    if (sources.has(file)) continue;
    const text = readFileSync(join(root, file), "utf8");
    sources.set(file, text);
    compile(folder, file, text);
    for (const { fileName } of ts.preProcessFile(text, true, true).importedFiles) {
      if (fileName.startsWith(".")) queue.push(normalize(join(dirname(file), fileName)));
    }
  }
  writeFileSync(join(folder, "package.json"), '{"type":"module"}\n');
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
  return { folder, sources };
}

/**
 * Copies `original` to `folder` and applies `mutant`. Throws if the mutant no longer matches the
 * source.
 */
export function createMutatedCopy(original: Copy, mutant: Mutant, folder: string): void {
  const text = applyMutant(mutant, original.sources.get(mutant.file));
  cpSync(original.folder, folder, { recursive: true, verbatimSymlinks: true });
  compile(folder, mutant.file, text);
}

/** Removes a copy, which may be incomplete. */
export function removeCopy(folder: string): void {
  rmSync(folder, { recursive: true, force: true });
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

function compile(folder: string, file: string, text: string): void {
  const { outputText } = ts.transpileModule(text, {
    fileName: file,
    compilerOptions: {
      target: ts.ScriptTarget.ES2023,
      module: ts.ModuleKind.ESNext,
      verbatimModuleSyntax: true,
      rewriteRelativeImportExtensions: true,
    },
  });
  const to = join(folder, file.replace(/\.ts$/, ".js"));
  mkdirSync(dirname(to), { recursive: true });
  writeFileSync(to, outputText);
}
