import { expect, test } from "vitest";
import {
  findObsoleteSnapshots,
  listCompleteImages,
  readSwarmSnapshots,
  type StateSnapshot,
  selectState,
  writeImageTags,
  writeStateTags,
} from "./snapshots.ts";

const original = { clusterId: "a", recoveryId: null };
const recovered = { clusterId: "a", recoveryId: "r" };
const toId = (name: string) => name.padEnd(64, "0");
const toName = (id: string) => id.replace(/0+$/, "");
const toTime = (hour: number) => new Date(Date.UTC(2026, 0, 1, hour)).toISOString();

function state(name: string, hour: number, fields: Partial<StateSnapshot> = {}) {
  const defaults = { swarm: original, recoveries: 0, index: hour, uses: [], sizeBytes: 1 };
  return { id: toId(name), time: toTime(hour), tags: writeStateTags({ ...defaults, ...fields }) };
}

function image(name: string, swarm: StateSnapshot["swarm"] = original) {
  const tags = writeImageTags({ swarm, reference: "app:1", digest: "sha256:1", sizeBytes: 1 });
  return { id: toId(name), time: toTime(0), tags };
}

const later = { swarm: recovered, recoveries: 1, index: 1 };

test.each([
  ["nothing", [], []],
  ["the highest index, whatever the clock said", [state("a", 1, { index: 9 }), state("b", 5)], "a"],
  ["a recovery that has replaced its original", [state("a", 5), state("b", 6, later)], "b"],
  ["neither if the original has gone on", [state("b", 6, later), state("a", 7)], ["b", "a"]],
  [
    "neither of two recoveries of one state",
    [
      state("a", 1, later),
      state("b", 2, { ...later, index: 2, swarm: { ...recovered, recoveryId: "s" } }),
    ],
    ["b", "a"],
  ],
  [
    "neither of two clusters",
    [state("a", 1), state("b", 2, { swarm: { clusterId: "b", recoveryId: null } })],
    ["b", "a"],
  ],
])("a restore selects %s", (_, listed, expected) => {
  const result = selectState(readSwarmSnapshots(listed).states);
  const names =
    "selected" in result ? toName(result.selected.id) : result.choices.map(({ id }) => toName(id));
  expect(names).toEqual(expected);
});

test("retention removes expired states and then the images that no state of any swarm needs", () => {
  const all = readSwarmSnapshots([
    ...["1", "2", "3", "4"].map((name) => image(name)),
    image("5", recovered),
    state("a", 1, { uses: [toId("1"), toId("2")] }),
    state("b", 2, { ...later, uses: [toId("2")] }),
    // A drill may still be reading this one, which was the newest until now.
    state("c", 3, { uses: [toId("3")] }),
    state("d", 4),
  ]);
  const created = all.states.at(-1) as StateSnapshot;
  expect(findObsoleteSnapshots(all, created, { last: 1 }).map(toName)).toEqual(["a", "1", "4"]);
});

test("an image that no state names is not used again, because it may be cut off", () => {
  const all = readSwarmSnapshots([image("1"), image("2"), state("a", 1, { uses: [toId("1")] })]);
  expect(listCompleteImages(all, original).map(({ id }) => toName(id))).toEqual(["1"]);
});
