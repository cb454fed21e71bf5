import { expect, test } from "vitest";
import type { KeepAssignment, VolumeReport } from "../../../wire/volumes.ts";
import { FakeClock } from "../../../worker/testing/fake-clock.ts";
import { volumeCheckIntervalMs } from "../model/managed-volume.ts";
import { ImageKeeper } from "./image-keeper.ts";
import type { ImageHost } from "./volume-host.ts";

function standbyCopy(image: string): KeepAssignment {
  const images = { pulls: [{ image, registryAuth: null }], version: "1" };
  return { role: "keep", volumeId: "v", name: "db", copyId: "c", images };
}

test("an image is fetched until it arrives, again when it is removed, and after an update", async () => {
  const clock = new FakeClock();
  const [local, registry] = [new Set<string>(), new Set<string>()];
  const reports: VolumeReport[] = [];
  const host: ImageHost = {
    has: (image) => local.has(image),
    async fetch({ image }) {
      if (!registry.has(image)) throw new Error(`No such image: ${image}`);
      local.add(image);
    },
  };
  const keeper = new ImageKeeper(host, clock, (report) => reports.push(report));
  keeper.assign([standbyCopy("db:1")]);
  await clock.advance(1);
  expect(reports.at(-1)).toEqual({ kind: "images", volumeId: "v", error: "No such image: db:1" });
  registry.add("db:1").add("db:2");
  await clock.advance(10_000);
  expect(reports.at(-1)).toMatchObject({ error: null });
  local.clear();
  await clock.advance(volumeCheckIntervalMs);
  expect([...local]).toEqual(["db:1"]);
  keeper.assign([standbyCopy("db:2")]);
  await clock.advance(1);
  expect([[...local], keeper.list()]).toEqual([["db:1", "db:2"], ["db:2"]]);
  keeper.assign([]);
  expect(keeper.list()).toEqual([]);
});
