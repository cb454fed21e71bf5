import { expect, test } from "vitest";
import { computeImageKey } from "./digests.ts";

test("an image of earlier build rules has another key, and one of mounted files keeps its key", () => {
  const keeps = (kind: "build" | "files") =>
    computeImageKey("shop", kind, "amd64", "d") === computeImageKey("shop", kind, "amd64", "d", 1);
  expect([keeps("build"), keeps("files")]).toEqual([false, true]);
});
