import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { aServiceSpec, aTaskSpec } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { testService } from "../testing/rows.ts";
import { listUsedImages } from "./used-images.ts";

const specOf = (image: string) =>
  aServiceSpec("web", { task: aTaskSpec({ container: { ...aTaskSpec().container, image } }) });

test("a service without tasks uses its current, previous and stable images", () => {
  const at = 0 as InstantMs;
  const canary = {
    phase: "aborting",
    phaseStartedAt: at,
    stableSpec: specOf("web:1"),
    stableSpecVersion: 1,
    check: null,
    abortReason: null,
  } as const;
  const row = { ...testService("web", specOf("web:3")), previousSpec: specOf("web:2"), canary };
  const store = createStore();
  store.apply(1, { proposalId: "web", at, groups: [[insertRow("services", row)]] });
  expect(runToCompletion(listUsedImages(store.view()))).toEqual(
    new Set(["web:1", "web:2", "web:3"]),
  );
});
