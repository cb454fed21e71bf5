import { expect, test } from "vitest";
import { runToCompletion } from "./steps.ts";
import { encodeInChunks } from "./text-chunks.ts";

test("encodeInChunks splits a long text between its parts", () => {
  const parts = Array.from({ length: 700 }, (_, at) => `${at} ${"ü".repeat(1_000)}`);
  const chunks = runToCompletion(encodeInChunks(parts));
  expect(chunks).toHaveLength(3);
  expect(chunks.map(String).join("")).toBe(parts.join(""));
  expect(runToCompletion(encodeInChunks([]))).toEqual([]);
});
