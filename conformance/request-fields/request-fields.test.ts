/**
 * Verifies that no request field is silently ignored. Each field in the Engine API specification is
 * implemented, rejected with an error that names it, or listed in docs/reference/docker-compatibility.md as having no
 * effect. A request verifies the class of each field.
 */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { kernelRows } from "../../cluster-tests/containers/options/rows.ts";
import { hasEngineApi, skipReasonSuffix } from "../../src/api/testing/shared.ts";
import type { Group } from "./classes.ts";
import { containerOperations } from "./containers.ts";
import { buildOperations, networkOperations, volumeOperations } from "./objects.ts";
import { Probe } from "./probe.ts";
import { serviceOperations } from "./services.ts";
import { declaredFields } from "./swagger.ts";

const operations = {
  ...containerOperations,
  ...serviceOperations,
  ...volumeOperations,
  ...networkOperations,
  ...buildOperations,
};
const pathsOf = (groups: readonly Group[]) => groups.flatMap(({ fields }) => Object.keys(fields));

/** The names in the table in docs/reference/docker-compatibility.md that have a reason. */
const documented = (
  readFileSync("docs/reference/docker-compatibility.md", "utf8")
    .split(/^## /m)
    .find((section) => section.startsWith("Request fields without effect")) ?? ""
)
  .split("\n")
  .map((line) => line.split("|").map((cell) => cell.trim()))
  .filter(([, , , reason]) => reason)
  .flatMap(([, names = ""]) => [...names.matchAll(/`([^`]+)`/g)].map(([, name]) => name));
const documentedName = (group: Group, path: string) =>
  (group.class === "without effect" && group.name) || path.split(/[.?:]/).at(-1);

let probe: Probe;
beforeAll(async () => {
  probe = await Probe.open();
});
afterAll(() => probe.close());

test.skipIf(!hasEngineApi)(`each declared field is in exactly one class${skipReasonSuffix}`, () => {
  const declared = [...declaredFields()].flatMap(([id, paths]) =>
    paths.map((path) => `${id} ${path}`),
  );
  const classified = Object.entries(operations).flatMap(([id, { groups }]) =>
    pathsOf(groups).map((path) => `${id} ${path}`),
  );
  expect(classified.sort()).toEqual(declared.sort());
});

describe.each(Object.entries(operations))("%s", (_id, { request, base, groups }) => {
  const rows = groups.flatMap((group) =>
    Object.keys(group.fields).map((path) => [path, group.class, group] as const),
  );
  test.each(rows)("%s is %s", async (path, _class, group) => {
    const context = { ...base, ...group.context };
    const sent = await probe.send(request, { ...context, [path]: group.fields[path] });
    if (group.class === "refused") {
      expect(sent.status).toBeGreaterThanOrEqual(400);
      expect(sent.text).toContain(group.words);
      expect(sent.text).not.toContain("unknown field");
      expect(sent.calls).not.toMatch(/\.(create|update|build|connect)"/);
      return;
    }
    expect(sent.status, sent.text).toBeLessThan(400);
    if (group.class === "without effect") {
      expect(documented).toContain(documentedName(group, path));
      return;
    }
    const plain = await probe.send(request, context);
    expect(plain.status, plain.text).toBeLessThan(400);
    expect(sent).not.toEqual(plain);
    // The baseline must be reproducible, or the difference above could be noise.
    expect(await probe.send(request, context)).toEqual(plain);
  });
});

test("the docs list no field that has an effect", () => {
  const names = Object.values(operations)
    .flatMap(({ groups }) => groups.filter((group) => group.class === "without effect"))
    .flatMap((group) => Object.keys(group.fields).map((path) => documentedName(group, path)));
  expect(new Set(documented)).toEqual(new Set(names));
});

test.each(Object.entries(kernelRows))(
  "each field that %s implements has a real-kernel test",
  (id, rows) => {
    const tested = new Set(rows.flatMap(({ set }) => Object.keys(set)));
    const carried = operations[id]?.groups.filter((group) => group.class === "carried out") ?? [];
    expect(carried).not.toEqual([]);
    expect(pathsOf(carried).filter((path) => !tested.has(path))).toEqual([]);
  },
);
