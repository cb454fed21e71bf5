import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import type { StoredImage } from "../../specs/image/collectable-images.ts";
import { planImageRemovals, type RemovalInput, unneededImageRetentionMs } from "./removal-plan.ts";

function image(id: string, fields: Partial<StoredImage> = {}): StoredImage {
  const names = { id, name: id, keys: [id], hasTag: false, parentId: null };
  const usedAt = 0 as InstantMs;
  return { ...names, origin: "fetched", isBusy: false, usedAt, parts: new Map(), ...fields };
}

function plan(images: readonly StoredImage[], input: Partial<RemovalInput> = {}) {
  return planImageRemovals({ images, needs: [], isManager: false, expiredAt: null, ...input });
}

const need = { key: "a", reference: "app@a" };
const promise = { ...need, keptId: "a" };
const expiredAt = unneededImageRetentionMs as InstantMs;

test.each<[string, Partial<StoredImage>, Partial<RemovalInput>, string | null]>([
  ["a fetched image", { hasTag: true }, {}, "unneeded"],
  ["an image of unknown origin", { origin: null }, {}, null],
  ["a deployed image with its tag", { origin: "deployed", hasTag: true }, {}, null],
  ["a deployed image whose tag has moved", { origin: "deployed" }, {}, "superseded"],
  ["an image that a container uses", { isBusy: true }, {}, null],
  ["an image without a manager's reply", {}, { needs: null }, null],
  ["build cache without a manager's reply", { origin: "cache" }, { needs: null }, "cache"],
  ["build cache that a service names", { origin: "cache" }, { needs: [need] }, null],
  ["a needed image", {}, { needs: [need] }, null],
  ["a needed image that one manager keeps", {}, { needs: [need, promise] }, "on-manager"],
  ["the same on a manager", {}, { needs: [promise], isManager: true }, null],
  [
    "an image whose name a manager has for another",
    {},
    { needs: [{ ...need, keptId: "b" }] },
    null,
  ],
  ["an image with a second use", {}, { needs: [promise, { key: "a", reference: "a" }] }, null],
  ["an expired image", {}, { expiredAt }, "unneeded"],
  ["an image that has not expired", { usedAt: 1 as InstantMs }, { expiredAt }, null],
  ["an old image that a manager keeps", {}, { expiredAt, needs: [promise] }, null],
  ["an old image of the user's", { origin: "deployed" }, { expiredAt }, null],
])("%s", (_, fields, input, reason) => {
  expect(plan([image("a", fields)], input)[0]?.reason ?? null).toBe(reason);
});

test("unneeded images go first, least recently used first, and a parent after its children", () => {
  const at = (usedAt: number) => ({ usedAt: usedAt as InstantMs });
  const images = [
    image("a", at(0)),
    image("new", at(9)),
    image("child", { ...at(5), parentId: "step" }),
    image("step", { ...at(1), origin: "cache", parentId: "base" }),
    image("base", at(2)),
    image("old", at(3)),
    image("shared", at(0)),
    image("user's", { origin: null, parentId: "shared" }),
  ];
  const ids = plan(images, { needs: [promise] }).map((removal) => removal.image.id);
  expect(ids).toEqual(["old", "child", "step", "base", "new", "a"]);
});

test("a shared layer counts for the last image that uses it", () => {
  const withParts = (parts: Record<string, number>) => ({ parts: new Map(Object.entries(parts)) });
  const images = [
    image("a", withParts({ base: 100, shared: 10, own: 1 })),
    image("b", withParts({ base: 100, shared: 10 })),
    image("c", { ...withParts({ base: 100 }), origin: null }),
  ];
  expect(plan(images).map(({ bytes }) => bytes)).toEqual([1, 10]);
});
