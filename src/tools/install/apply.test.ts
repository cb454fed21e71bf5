import { expect, test } from "vitest";
import { confirmProblems } from "./apply.ts";

const problem = { server: "a", text: "udp 4789 to b: packets are lost\n    Open the port." };

test.each([
  [0, []],
  [3, []],
  [Number.POSITIVE_INFINITY, [problem]],
])("a network test that fails %d times reports %j", async (failures, expected) => {
  const lines: string[] = [];
  const check = async () => (lines.length < failures ? [problem] : []);
  expect(await confirmProblems(check, (_, line) => lines.push(line), 0)).toEqual(expected);
  const line = "Testing again (udp 4789 to b: packets are lost)";
  expect(lines).toEqual(Array(Math.min(failures, 7)).fill(line));
});
