/**
 * Tests the parsing and validation of the depends_on label, and the detection of dependency cycles.
 */
import { expect, test } from "vitest";
import { findDependencyCycle, parseDependencies, validateDependsOn } from "./depends-on.ts";

const label = "shoal.depends_on";
const stack = "com.docker.stack.namespace";

test.each([
  ["", []],
  ["db", [["db", "started"]]],
  [
    "db:healthy, Cache:service_started migrate:completed,load:service_completed_successfully",
    [
      ["db", "running"],
      ["Cache", "started"],
      ["migrate", "completed"],
      ["load", "completed"],
    ],
  ],
  ["db:nonsense, :healthy", []],
])("parses %j as %j", (text, want) => {
  const found = parseDependencies({ [label]: text });
  expect(found.map(({ name, condition }) => [name, condition])).toEqual(want);
});

test("a name is looked up in the same stack first", () => {
  const [found] = parseDependencies({ [label]: "DB", [stack]: "shop" });
  expect(found?.serviceNames).toEqual(["shop_db", "db"]);
});

test.each(["db:nonsense", ":healthy", "a, b:"])(
  "%j is either rejected or parsed completely",
  (text) => {
    const check = () => validateDependsOn({ [label]: text });
    if (text === "a, b:") expect(check).not.toThrow();
    else expect(check).toThrow("is not a valid dependency");
  },
);

test.each([
  [{ a: "a" }, ["s_a", "s_a"]],
  [{ a: "b", b: "c", c: "a" }, ["s_a", "s_b", "s_c", "s_a"]],
  [{ a: "b c", b: "d", c: "d", d: "" }, null],
  [{ a: "b", b: "c", c: "b" }, null],
  [{ a: "gone" }, null],
])("in %j, the cycle through a is %j", (given, want) => {
  const specs = new Map(
    Object.entries(given).map(([name, text]) => [
      `s_${name}`,
      { name: `s_${name}`, labels: { [label]: text, [stack]: "s" } },
    ]),
  );
  const a = specs.get("s_a");
  if (a === undefined) throw new Error("no service a");
  expect(findDependencyCycle(a, (name) => specs.get(name))).toEqual(want);
});

test("finds a cycle through more services than the call stack has room for", () => {
  const count = 20_000;
  const find = (name: string) => ({ name, labels: { [label]: `${(Number(name) + 1) % count}` } });
  const wanted = Array.from({ length: count + 1 }, (_, index) => `${index % count}`);
  expect(findDependencyCycle(find("0"), find)).toEqual(wanted);
});
