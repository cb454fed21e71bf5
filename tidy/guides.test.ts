/** Keeps the guides short enough for one evening, in one form, and with commands that exist. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { globalFlags } from "../src/cli/program.ts";
import { listCommands } from "./reference/commands.ts";

const wordsMax = 22_000;
const guideWordsMax = 1_000;

/** These pages list symptoms throughout, so they need no section for them. */
const symptomPages = /\/troubleshoot-/;
const tutorial = "docs/start/tutorial.md";

const pages = ["docs/start", "docs/concepts", "docs/operate"]
  .flatMap((folder) => readdirSync(folder).map((name) => `${folder}/${name}`))
  .map((path) => ({ path, text: readFileSync(path, "utf8") }));
const guides = pages.filter(({ path }) => !path.startsWith("docs/concepts/"));

/** Counts as `wc -w` does, so code and tables count too. */
const countWords = (text: string) => text.match(/\S+/g)?.length ?? 0;

test("start, concepts and operate stay within their budget of words", () => {
  const words = pages.reduce((sum, { text }) => sum + countWords(text), 0);
  expect(guides.length).toBeGreaterThan(0);
  expect(words, "move exceptions to a message or to docs/reference").toBeLessThanOrEqual(wordsMax);
});

test("no guide but the tutorial exceeds the budget of one page", () => {
  const long = guides.filter(({ text }) => countWords(text) > guideWordsMax);
  expect(long.map(({ path }) => path)).toEqual([tutorial]);
});

test.each(guides)("$path has numbered steps", ({ text }) => {
  expect(text).toMatch(/^(#+ )?1\. .*^(#+ )?2\. /ms);
});

test.each(guides.filter(({ path }) => !symptomPages.test(path)))(
  "$path ends with three common problems",
  ({ text }) => {
    const last = text.split(/^## /m).findLast((section) => !section.startsWith("Next steps\n"));
    expect(last).toMatch(/^Common problems\n/);
    expect(last?.match(/^- \*\*/gm)).toHaveLength(3);
  },
);

const commands = (await listCommands()).filter(({ spec }) => spec.replacedBy === undefined);

/** Returns what `shoal` does not have of the commands and long flags in a text. */
function findUnknown(text: string): readonly string[] {
  const uses = text.matchAll(
    /(?:^ *|[`|] ?|\$ )shoal (?:(?:-H|--context) \S+ )?([a-z][^`|#\n]*)/gm,
  );
  return [...uses].flatMap(([, line = ""]) => {
    const command = commands.findLast(({ path }) => `${line} `.startsWith(`${path} `));
    if (command === undefined) return [line];
    const flags = [...(command.spec.flags ?? []), ...globalFlags];
    const known = flags.filter(({ replacedBy }) => replacedBy === undefined);
    return [...line.matchAll(/ --([a-z-]+)/g)]
      .filter(([, flag]) => !known.some(({ name }) => name === flag))
      .map(([flag]) => command.path + flag);
  });
}

test("the guides use only current commands and flags", () => {
  expect(findUnknown(pages.map(({ text }) => text).join("\n"))).toEqual([]);
});

test.each([
  ["Run `shoal stack start`.", "stack start"],
  ["   shoal -H ssh://a node drain --wait --fast w1", "node drain --fast"],
  ["$ shoal swarm upgrade --abort", "swarm upgrade --abort"],
])("%j has something unknown", (text, unknown) => {
  expect(findUnknown(text)).toEqual([unknown]);
});
