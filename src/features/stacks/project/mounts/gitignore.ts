/** Applies the .gitignore files of a project, without Git. */
import { posix } from "node:path";
import ignore, { type Ignore } from "ignore";
import type { MountFileSystem } from "./file-system.ts";

/** @limit Stacks and revisions: Part of a .gitignore file that is read for a mounted folder, in bytes. */
const gitignoreBytesMax: number = 1024 * 1024;

/** The files that apply in a directory, the innermost first. */
export type IgnoreRules = readonly { readonly directory: string; readonly patterns: Ignore }[];

/** Returns the rules that apply inside `directory`, given those of its parent. */
export function enterDirectory(
  rules: IgnoreRules,
  directory: string,
  files: MountFileSystem,
): IgnoreRules {
  const bytes = files.readStart(posix.join(directory, ".gitignore"), gitignoreBytesMax);
  if (bytes === null) return rules;
  const patterns = ignore({ ignorecase: false, allowRelativePaths: true });
  return [{ directory, patterns: patterns.add(new TextDecoder().decode(bytes)) }, ...rules];
}

export function isIgnored(rules: IgnoreRules, path: string, isDirectory: boolean): boolean {
  for (const { directory, patterns } of rules) {
    const relative = posix.relative(directory, path) + (isDirectory ? "/" : "");
    const { ignored, unignored } = patterns.test(relative);
    if (ignored || unignored) return ignored;
  }
  return false;
}

/**
 * Returns the rules of the directories above `folder`, or null if they ignore it. They begin at the
 * root of the repository, or at `root` if there is none.
 */
export function readOuterRules(
  root: string,
  folder: string,
  files: MountFileSystem,
): IgnoreRules | null {
  const chain = [folder];
  for (let path = folder; path !== "/";) {
    path = posix.dirname(path);
    chain.push(path);
  }
  const repository = chain.findIndex((path) => files.kindOf(posix.join(path, ".git")) !== null);
  const top = repository === -1 ? chain.indexOf(root) : repository;
  let rules: IgnoreRules = [];
  for (const path of chain.slice(0, top + 1).reverse()) {
    if (isIgnored(rules, path, true)) return null;
    if (path !== folder) rules = enterDirectory(rules, path, files);
  }
  return rules;
}
