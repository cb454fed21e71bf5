import { expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import { aTask } from "../model/testing/rows.ts";
import { decodeStore, decodeStoreInSteps, encodeStore, encodeStoreInSteps } from "./codec.ts";

const tasks = Array.from({ length: 2_500 }, (_, at) => aTask(`t${at}`));
const snapshot = { index: 7, tables: { nodes: [], tasks, services: [] } };

test.each([
  ["at once", encodeStore(snapshot)],
  ["in steps", runToCompletion(encodeStoreInSteps(snapshot))],
])("a snapshot that was encoded %s is decoded in steps", (_how, data) => {
  expect([...decodeStoreInSteps(data)]).toHaveLength(2);
  expect(JSON.stringify(decodeStore(data)) === JSON.stringify(snapshot)).toBe(true);
  for (const length of [0, 1, 20, 5_000, data.length - 1]) {
    expect(() => decodeStore(data.subarray(0, length))).toThrow("decoding a snapshot");
  }
});
