/**
 * Tests that a node's defaults apply to containers that do not override them, by comparing a spec
 * before and after.
 */
import { expect, test } from "vitest";
import { aTaskSpec } from "../../model/testing/rows.ts";
import { withDefaults } from "./defaults.ts";

const limit = (name: string, hard: number) => ({ name, soft: hard, hard });
const defaults = { ulimits: [limit("nofile", 9), limit("core", 0)], init: true };

test("a container's own settings override the node's defaults", () => {
  const { container } = aTaskSpec();
  expect(withDefaults(container, defaults)).toMatchObject({
    ...defaults,
    init: null,
    defaultInit: true,
  });
  const own = { ...container, ulimits: [limit("nofile", 5)], init: false };
  expect(withDefaults(own, defaults)).toMatchObject({
    ulimits: [limit("nofile", 5), limit("core", 0)],
    init: false,
  });
  expect(withDefaults(container, { ulimits: [], init: false })).toEqual(container);
});
