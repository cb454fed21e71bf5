import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { aServiceSpec, aTaskSpec } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { testService } from "../testing/rows.ts";
import { pinnedImage } from "./pinned-images.ts";

test("a tag resolves to the digest of the most recently updated service", () => {
  const store = createStore(controlFeatures);
  const put = (index: number, id: string, image: string, labels = {}) => {
    const task = aTaskSpec({ container: { ...aTaskSpec().container, image } });
    const row = testService(id, aServiceSpec(id, { task, labels }));
    store.apply(index, {
      proposalId: id,
      at: 0 as Parameters<typeof store.apply>[1]["at"],
      groups: [[insertRow("services", row)]],
    });
  };
  put(1, "z", "shop:1@sha256:old");
  put(2, "b", "shop:1@sha256:new");
  put(3, "c", "shop:1");
  put(4, "d", "shop:10@sha256:other");
  expect(pinnedImage(store.view(), "shop:1")).toEqual({
    digest: "sha256:new",
    platforms: [],
    isAmbiguous: true,
  });
  expect(pinnedImage(store.view(), "shop:2")).toBeNull();
  put(5, "e", "other", { "shoal.pre_start": '[{"image":"shop:1@sha256:step"}]' });
  expect(pinnedImage(store.view(), "shop:1")).toMatchObject({
    digest: "sha256:step",
    platforms: [],
  });
  expect(pinnedImage(store.view(), "shop:10")).toEqual({ digest: "sha256:other", platforms: [] });
});
