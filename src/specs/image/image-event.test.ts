/**
 * Verifies that image events use the same IDs and names as Docker's. The expected values were
 * recorded from dockerd 20.10.
 */
import { expect, test } from "vitest";
import { imageActor } from "./image-event.ts";

const imageId = `sha256:${"1".repeat(64)}`;

test.each([
  ["pull", "reg:5000/a/b:1", "reg:5000/a/b"],
  ["push", "busybox:latest", "busybox"],
  ["tag", imageId, "busybox:latest"],
  ["untag", imageId, imageId],
  ["load", imageId, imageId],
  ["import", imageId, imageId],
  ["delete", imageId, imageId],
] as const)("%s", (action, actorId, shown) => {
  const name = action === "pull" ? "reg:5000/a/b:1" : "busybox:latest";
  const attributes = { team: "a", name: shown };
  expect(imageActor({ action, imageId, name }, { team: "a" })).toEqual({ actorId, attributes });
});
