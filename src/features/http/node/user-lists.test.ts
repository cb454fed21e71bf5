import { expect, test } from "vitest";
import type { ProxyService } from "../../../wire/http.ts";
import { planUserLists } from "./user-lists.ts";

function aService(id: string, count: number, cost: string): ProxyService {
  const hash = `$2y$${cost}$${"a".repeat(53)}`;
  const passwords = Array.from({ length: count }, (_, index) => ({ user: `u${index}`, hash }));
  return { id, name: id, passwords } as unknown as ProxyService;
}

test("services with the same users share a list", () => {
  const { lists, names, problem } = planUserLists(
    ["a", "b", "c"].map((id) => aService(id, 100, "12")),
  );
  expect([lists.size, names.size, problem]).toEqual([1, 3, null]);
});

test("the slowest list is left out if all of them take too long", () => {
  const { names, problem } = planUserLists([aService("a", 200, "12"), aService("b", 200, "05")]);
  expect([...names.keys()]).toEqual(["b"]);
  expect(problem).toContain("no user can sign in to service a,");
});
