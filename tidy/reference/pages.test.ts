/** Checks that the generated pages of the reference are current. `npm run reference` rewrites them. */

import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { allLabels } from "../../src/model/labels.ts";
import { listCommands, renderCommands } from "./commands.ts";
import { renderDiagnoses } from "./diagnoses.ts";
import { renderLabelSchema } from "./label-schema.ts";
import { renderLabels } from "./labels.ts";
import { findLimits, renderLimits } from "./limits.ts";
import { renderLlms } from "./llms.ts";

test.each([
  ["commands.md", renderCommands],
  ["diagnoses.md", renderDiagnoses],
  ["labels.md", renderLabels],
  ["labels.schema.json", renderLabelSchema],
  ["limits.md", renderLimits],
])('docs/reference/%s is what "npm run reference" writes', async (page, render) => {
  await expect(await render()).toMatchFileSnapshot(`../../docs/reference/${page}`);
});

test('llms.txt is what "npm run reference" writes, and its links lead to files', async () => {
  const text = renderLlms();
  await expect(text).toMatchFileSnapshot("../../llms.txt");
  const paths = [...text.matchAll(/^- \[.*?\]\(([^)#]+)/gm)].map(([, path = ""]) => path);
  expect(paths).toContain("docs/reference/labels.md");
  expect(paths.filter((path) => !existsSync(path))).toEqual([]);
});

test("the flag that a label names exists", async () => {
  const update = (await listCommands()).find(({ path }) => path === "swarm update");
  expect(update?.spec.flags?.map(({ name }) => name)).toEqual(
    expect.arrayContaining(allLabels.flatMap(({ flag }) => flag ?? [])),
  );
});

test.each([
  ["Size of `a.b`, in bytes.", "4 * 1024 * 1024", "Size of `a.b`", "4 MiB", ""],
  ["Size, in bytes.", "1_500_000", "Size", "1,500,000 bytes", ""],
  ["Time, in milliseconds. It is\n * closed.\n", "60_000", "Time", "60 s", "It is closed."],
  ["Time, in milliseconds.", "24 * 3_600_000", "Time", "24 h", ""],
  ["Time, in milliseconds.", "7 * 24 * 3_600_000", "Time", "7 days", ""],
  ["Keys.\n *\n * A reason for readers of the code.\n", "5", "Keys", "5", ""],
  ["Keys, and values. One. Two.", "5", "Keys, and values", "5", "One. Two."],
])("the tag %j is read", (tag, number, title, value, notes) => {
  const source = `/** A reason.\n * @limit Logs: ${tag} */\nexport const max: number = ${number};`;
  expect(findLimits("a.ts", source)).toEqual([{ section: "Logs", title, value, notes }]);
});

test.each([
  "/** @limit Lines. */\nconst max = 1;",
  "/** @limit Logs: Lines. */\nconst max = other;\n/** Another one. */\nconst other = 1;",
])("the tag in %j is an error", (source) => {
  expect(() => findLimits("a.ts", source)).toThrow("a.ts: expected");
});
