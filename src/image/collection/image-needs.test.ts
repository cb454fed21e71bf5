import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { testService } from "../../manager/testing/rows.ts";
import { aServiceSpec, aTaskSpec } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { findImageNeeds } from "./image-needs.ts";

const id = `sha256:${"a".repeat(64)}`;
const specOf = (image: string) =>
  aServiceSpec("web", { task: aTaskSpec({ container: { ...aTaskSpec().container, image } }) });

test.each([
  ["an earlier revision", "web:2", `web@${id}`, id],
  ["the current spec, which the next task would fetch again", `web@${id}`, "web:1", undefined],
  ["an ID alone, which no task can fetch", "web:2", id, undefined],
])("a manager's promise for the image of %s", (_, current, previous, keptId) => {
  const row = { ...testService("web", specOf(current)), previousSpec: specOf(previous) };
  const store = createStore(controlFeatures);
  store.apply(1, { proposalId: "web", at: 0 as InstantMs, groups: [[insertRow("services", row)]] });
  const needs = runToCompletion(findImageNeeds(store, new Set([id]), () => id));
  expect(new Map(needs.map((need) => [need.key, need.keptId]))).toEqual(new Map([[id, keptId]]));
});
