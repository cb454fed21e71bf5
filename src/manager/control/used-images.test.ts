// Checks that the managers treat a mounted image like a service's own.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { listImagePulls, validateImageMounts } from "../../model/image-mounts.ts";
import * as rows from "../../model/testing/rows.ts";
import { findRequiredFeature } from "../../scheduler/required-feature.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup } from "../../store/types.ts";
import { requireManagerCandidate } from "../common/feature-levels.ts";
import { checkServiceLabels } from "./service-labels.ts";
import { listUsedImages } from "./used-images.ts";

function mounting(...sources: string[]) {
  const task = rows.aTaskSpec();
  const mounts = sources.map((source) => rows.aMount({ kind: "image", source }));
  const container = { ...task.container, image: "r.example/app", registryAuth: "key", mounts };
  return rows.aServiceSpec("web", { task: { ...task, container } });
}

function viewOf(group: ActionGroup) {
  const store = createStore(controlFeatures);
  store.apply(1, { proposalId: "p", at: rows.instant(0), groups: [group] });
  return store.view();
}

test("the mounted images of the current spec and of a rollback are kept", () => {
  const service = rows.aService("s", {
    spec: mounting("data:2"),
    previousSpec: mounting("data:1"),
  });
  const used = runToCompletion(listUsedImages(viewOf([insertRow("services", service)])));
  expect([...used]).toEqual(["r.example/app", "data:2", "data:1"]);
});

test("the images of release steps are kept for the current spec and for a rollback", () => {
  const withStep = (image: string) => ({
    ...mounting(),
    labels: { "shoal.pre_start": JSON.stringify([{ command: ["a"] }, { image }]) },
  });
  const service = rows.aService("s", {
    spec: withStep("tools:2"),
    previousSpec: withStep("tools:1"),
  });
  const used = runToCompletion(listUsedImages(viewOf([insertRow("services", service)])));
  expect([...used]).toEqual(["r.example/app", "tools:2", "tools:1"]);
});

test("a service's credentials are not sent to the registry of a mounted image", () => {
  expect(listImagePulls(mounting("r.example/data", "other.example/data").task.container)).toEqual([
    { image: "r.example/app", registryAuth: "key" },
    { image: "r.example/data", registryAuth: "key" },
    { image: "other.example/data", registryAuth: null },
  ]);
});

test("the source cannot be a template", () => {
  const { mounts } = mounting("data:{{.Task.Slot}}").task.container;
  expect(() => validateImageMounts(mounts)).toThrow("is not the name of an image");
});

test("earlier releases are kept away from image mounts", () => {
  const spec = mounting("data");
  const description = rows.aDescription({ featureLevel: featureLevels.teams });
  const manager = rows.aNode("m", { manager: { raftId: "1", address: "" }, description });
  const service = rows.aService("s", { spec });
  const view = viewOf([insertRow("nodes", manager), insertRow("services", service)]);
  expect(() => checkServiceLabels(view, spec, null)).toThrow("does not support image mounts");
  expect(() => requireManagerCandidate(view, featureLevels.teams, "n")).toThrow("image mounts");
  expect(findRequiredFeature(rows.aTask("t", { spec: spec.task }))?.name).toBe("image mounts");
});
