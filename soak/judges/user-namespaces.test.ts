import { expect, test } from "vitest";
import { checkOwners, findSharedId } from "./user-namespaces.ts";

const inRange = (containerId: string, first: number, id = first) => ({
  containerId,
  ids: [id],
  ranges: [{ first, size: 100 }],
});

test.each([
  ["blog", inRange("b", 200), null],
  ["shop", inRange("b", 100), null],
  ["blog", inRange("b", 199), "the stacks shop and blog share IDs"],
  ["blog", inRange("b", 200, 0), "a process of b has the ID 0"],
  ["blog", inRange("b", 0, 70), "container b can use the ID 0"],
  ["blog", inRange("c", 200), "container b has no process"],
])("beside a task of shop, one of %s with %j has the problem %j", (stack, second, problem) => {
  const tasks = [
    { containerId: "a", stack: "shop" },
    { containerId: "b", stack },
  ];
  expect(findSharedId(tasks, [inRange("a", 100), second])).toBe(problem);
});

test("a file with an ID of a namespace breaks the promise", () => {
  const found = { processes: [], foreignFiles: ["100000:100000 rows"] };
  expect(() => checkOwners("n1", found)).toThrow("changed its owner");
});
