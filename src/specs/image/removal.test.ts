import { expect, test } from "vitest";
import { type ImageRelations, planRemoval, prunedReferences } from "./removal.ts";

const [id, base, other] = ["a", "b", "c"].map((digit) => `sha256:${digit.repeat(64)}`) as [
  string,
  string,
  string,
];
const pinned = `x@sha256:${"1".repeat(64)}`;

/** Creates a fixture with the names, parents and containers of a few images. */
function images(over: {
  names?: readonly string[];
  parents?: Readonly<Record<string, string>>;
  running?: boolean | null;
}): ImageRelations {
  const { names = ["x:1"], parents = {}, running = null } = over;
  return {
    names: (of) => (of === id ? names : []),
    parent: (of) => parents[of] ?? null,
    children: (of) => Object.keys(parents).filter((child) => parents[child] === of),
    uses: (of) => (of === id && running !== null ? [{ containerId: "f".repeat(64), running }] : []),
  };
}
const untag = (name: string) => ({ untag: name, id });
const remove = (image: string) => ({ remove: image });

test.each<
  readonly [
    string,
    Parameters<typeof images>[0],
    string | null,
    boolean,
    readonly object[] | string,
  ]
>([
  ["the last name", {}, "x:1", false, [untag("x:1"), remove(id)]],
  ["one of two names", { names: ["x:1", "y:1"] }, "x:1", false, [untag("x:1")]],
  [
    "the last tag, and its digest with it",
    { names: ["x:1", pinned] },
    "x:1",
    false,
    [untag("x:1"), untag(pinned), remove(id)],
  ],
  ["a tag beside another", { names: ["x:1", "x:2", pinned] }, "x:1", false, [untag("x:1")]],
  ["an id with one name", {}, null, false, [untag("x:1"), remove(id)]],
  ["an id with two tags", { names: ["x:1", "x:2"] }, null, false, "multiple repositories"],
  [
    "an id with two tags, forced",
    { names: ["x:1", "x:2"] },
    null,
    true,
    [untag("x:1"), untag("x:2"), remove(id)],
  ],
  ["a name in use", { running: false }, "x:1", false, "(must force) - container ffffffffffff"],
  ["a name in use, forced", { running: true }, "x:1", true, [untag("x:1")]],
  ["an id in use", { running: false }, null, false, "must be forced"],
  ["an id that runs, forced", { running: true }, null, true, "cannot be forced"],
  ["an id with a child", { parents: { [other]: id } }, null, true, "dependent child images"],
  ["a name with a child", { parents: { [other]: id } }, "x:1", false, [untag("x:1")]],
  [
    "a parent without name goes, too",
    { parents: { [id]: base } },
    "x:1",
    false,
    [untag("x:1"), remove(id), remove(base)],
  ],
  [
    "a parent of others stays",
    { parents: { [id]: base, [other]: base } },
    "x:1",
    false,
    [untag("x:1"), remove(id)],
  ],
])("%s", (_what, over, name, force, want) => {
  const plan = () =>
    planRemoval(images(over), { id, name, reference: name ?? id, force, prune: true });
  if (typeof want === "string") expect(plan).toThrow(want);
  else expect(plan()).toEqual(want);
});

test.each([
  ["no container", null, ["x:a", "x:b", pinned]],
  ["a container of x:a", "docker.io/library/x:a", ["x:b"]],
  ["a container of x:b", "x:b", ["x:a"]],
  ["a container that was created by ID", id, ["x:a"]],
])("with %s, a prune removes the names that are not needed", (_case, reference, expected) => {
  const uses = reference === null ? [] : [{ containerId: "f", running: false, reference }];
  const relations = { ...images({ names: ["x:a", "x:b", pinned] }), uses: () => uses };
  expect(prunedReferences(relations, id)).toEqual(expected);
});
