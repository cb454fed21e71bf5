/** Reports how many Compose files Shoal plans as they are, and how its containers differ. */
import { readdir, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import { abbreviate } from "../../src/lib/abbreviate.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import { installConda } from "../clients/installed.ts";
import { findReason, formatDifference } from "./intended.ts";
import { judgeProject, type Verdict } from "./judge.ts";
import { withSandbox } from "./sandbox.ts";

const composeVersion = "5.5.1";
/** The share of the files that Compose accepts which Shoal must plan with nothing dropped. */
const plannedShareMin = 0.95;
const lineLengthMax = 400;

/** Each path is a Compose file, or a directory that is searched for files with Compose's names. */
export async function runProjects(
  say: (line: string) => void,
  paths: readonly string[],
): Promise<boolean> {
  const files = (await Promise.all(paths.map((path) => findFiles(resolve(path))))).flat();
  if (files.length === 0) throw new Error(`there is no Compose file in ${paths.join(", ")}`);
  const compose = join(await installConda(`docker-compose=${composeVersion}`), "docker-compose");
  const [outcomes, reasons] = [[] as string[], [] as string[]];
  await withSandbox(async (node) => {
    for (const file of files) {
      const { outcome, lines, intended } = await judgeProject(node, compose, file).then(
        summarize,
        (error: unknown) => ({ outcome: "FAILED", lines: [errorMessage(error)], intended: [] }),
      );
      say(`${file}: ${outcome}`);
      for (const line of lines) say(`  ${abbreviate(line.replaceAll("\n", "\\n"), lineLengthMax)}`);
      outcomes.push(outcome);
      reasons.push(...intended);
    }
  });
  const count = (...names: string[]) => outcomes.filter((name) => names.includes(name)).length;
  const accepted = files.length - count("refused by Compose");
  const planned = count("not compared", "DIFFERENT", "same");
  say("\nIntended differences, with the number of files:");
  for (const reason of new Set(reasons)) {
    say(`  ${reasons.filter((other) => other === reason).length}\t${reason}`);
  }
  say(
    `Compose accepts ${accepted} of ${files.length} files. Shoal plans ${planned} of them with nothing dropped.`,
  );
  say(
    `Of those, ${count("same")} have the same containers, ${count("DIFFERENT")} differ, and ${count("not compared")} were not compared.`,
  );
  return planned > 0 && planned >= accepted * plannedShareMin && count("DIFFERENT", "FAILED") === 0;
}

/** Returns the outcome, the lines that explain it, and the reasons of the intended differences. */
export function summarize(verdict: Verdict): {
  outcome: string;
  lines: readonly string[];
  intended: readonly string[];
} {
  if (verdict.kind !== "compared")
    return { outcome: verdict.kind, lines: verdict.causes, intended: [] };
  const all = [...verdict.differences].flatMap(([service, differences]) =>
    differences.map((item) => ({
      line: `${service}: ${formatDifference(item)}`,
      reason: findReason(item),
    })),
  );
  const lines = all.flatMap(({ line, reason }) => (reason === null ? line : []));
  const intended = [...new Set(all.flatMap(({ reason }) => reason ?? []))];
  return { outcome: lines.length === 0 ? "same" : "DIFFERENT", lines, intended };
}

async function findFiles(path: string): Promise<readonly string[]> {
  if (!(await stat(path)).isDirectory()) return [path];
  const entries = await readdir(path, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile() && /^(docker-)?compose\.ya?ml$/.test(entry.name))
    .map(({ parentPath, name }) => join(parentPath, name))
    .sort();
}
