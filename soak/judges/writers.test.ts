import { expect, test } from "vitest";
import { noteAuditLog } from "./writers.ts";

async function noteFrom(page: object | null) {
  const lines: string[] = [];
  const read = async <T>(path: string) =>
    path === "/shoal/v1/audit?since=12" ? (page as T) : null;
  await noteAuditLog({ read, note: (line) => lines.push(line) }, 12_900);
  return lines;
}

test("a report names who sent each request, and the fields that it changed", async () => {
  const request = { Time: "T", Verb: "update", Kind: "stack", Object: "blog" };
  const change = { Action: "update", Kind: "service", Object: "blog_web", Changed: ["Spec.Mode"] };
  const Entries = [
    { ...request, User: "ana", Result: "denied" },
    { ...request, User: "root", Result: "allowed", Changes: [change] },
  ];
  expect((await noteFrom({ Entries, Unreachable: [{ Node: "m2" }] })).slice(1)).toEqual([
    "#   T ana: update stack blog: denied",
    "#   T root: update stack blog: allowed, update service blog_web Spec.Mode",
    "#   The entries of m2 are missing.",
  ]);
});

test("a report does not present a log that could not be read as an empty one", async () => {
  expect(await noteFrom(null)).toEqual([]);
});
