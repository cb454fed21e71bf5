import { expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import { aTask } from "../model/testing/rows.ts";
import {
  decode,
  decodeStore,
  encodeStore,
  encodeStoreInSteps,
  encodeWithBytesInSteps,
} from "./codec.ts";

const tasks = Array.from({ length: 505 }, (_, at) => aTask(`t${at}`));
const snapshot = { index: 7, tables: { nodes: [], tasks, services: [] } };

test.each([
  ["at once", encodeStore(snapshot)],
  ["in steps", runToCompletion(encodeStoreInSteps(snapshot))],
])("a snapshot that was encoded %s is decoded in steps", (_how, data) => {
  const batches = [...decodeStore(data)];
  expect(batches.map(({ table, rows }) => `${rows.length} ${table}`)).toEqual([
    "250 tasks",
    "250 tasks",
    "5 tasks",
  ]);
  expect(JSON.stringify(batches.flatMap(({ rows }) => rows)) === JSON.stringify(tasks)).toBe(true);
  for (const length of [0, 1, 20, 5_000, data.length - 1]) {
    expect(() => [...decodeStore(data.subarray(0, length))]).toThrow("decoding a snapshot");
  }
});

test("a record with large bytes is encoded in steps", () => {
  const state = Buffer.alloc(9 * 1024 * 1024, "0123456");
  expect([...encodeWithBytesInSteps({ term: 3 }, "state", state)]).toHaveLength(9);
  const data = runToCompletion(encodeWithBytesInSteps({ term: 3 }, "state", state));
  const record = decode(data, "a record") as { term: number; state: Uint8Array };
  expect([record.term, state.equals(record.state)]).toEqual([3, true]);
});
