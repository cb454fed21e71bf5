/**
 * Maintains a copy of the native core's source, in which security measures are removed and restored
 * one at a time.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { applyChange, findStaleReason } from "../../sim/mutants/change.ts";
import type { Removal, SecurityMutant } from "./mutant.ts";

/** The path of the crates, relative to the checkout or to a copy. */
const CRATES = "native/crates";

/**
 * Syncs the copy in `folder` with the checkout `root`. Unchanged files keep their timestamps, to
 * minimize rebuilds.
 */
export function copyNative(root: string, folder: string): void {
  mirror(join(root, "native"), join(folder, "native"));
  // The build reads the version from this file.
  mirrorFile(join(root, "package.json"), join(folder, "package.json"));
}

/** Mirrors a directory, except for Cargo's `target` directories. */
function mirror(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  const names = readdirSync(from, { withFileTypes: true }).filter(({ name }) => name !== "target");
  const known = new Set(names.map(({ name }) => name));
  for (const name of readdirSync(to)) {
    if (!known.has(name)) rmSync(join(to, name), { recursive: true, force: true });
  }
  for (const entry of names) {
    const [source, copy] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory()) mirror(source, copy);
    else mirrorFile(source, copy);
  }
}

function mirrorFile(source: string, copy: string): void {
  if (!existsSync(copy) || !readFileSync(source).equals(readFileSync(copy))) cpSync(source, copy);
}

/**
 * Returns the mutated text of each file that a mutant changes. Throws if the mutant no longer
 * matches the source in `folder`.
 */
export function without(mutant: SecurityMutant, folder: string): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (const removal of mutant.removals) {
    const before = texts.get(removal.file) ?? source(mutant, removal, folder);
    const why = findStaleReason(removal, before);
    if (why !== null) throw stale(mutant, removal, why);
    texts.set(removal.file, applyChange(removal, before));
  }
  return texts;
}

/** Applies a mutant to the copy in `folder`. Returns a function that reverts it. */
export function mutate(mutant: SecurityMutant, folder: string): () => void {
  const texts = without(mutant, folder);
  const before = new Map(
    [...texts.keys()].map((file) => [file, readFileSync(join(folder, CRATES, file), "utf8")]),
  );
  const write = (all: ReadonlyMap<string, string>): void => {
    for (const [file, text] of all) writeFileSync(join(folder, CRATES, file), text);
  };
  write(texts);
  return () => write(before);
}

function source(mutant: SecurityMutant, removal: Removal, folder: string): string {
  const path = join(folder, CRATES, removal.file);
  if (!existsSync(path)) throw stale(mutant, removal, "there is no such file");
  return readFileSync(path, "utf8");
}

function stale(mutant: SecurityMutant, removal: Removal, why: string): Error {
  return new Error(
    `the mutant ${mutant.name} no longer fits ${CRATES}/${removal.file}: ${why}. Bring conformance/security-mutants/mutants up to date.`,
  );
}
