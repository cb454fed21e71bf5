import { expect, test } from "vitest";
import { findChangedPaths } from "./changed-paths.ts";

test.each([
  [[], ["ndots:1"], ["dns.options"]],
  [["ndots:1"], ["ndots:2"], ["dns.options"]],
  [["ndots:1"], ["ndots:1"], []],
  [undefined, [], []],
])("compares the DNS options %j and %j as lists", (before, after, paths) => {
  expect(findChangedPaths({ dns: { options: before } }, { dns: { options: after } })).toEqual(
    paths,
  );
});
