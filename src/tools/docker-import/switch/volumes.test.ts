/** An import uses and removes only the volumes that it has created in Shoal. */
import { expect, test } from "vitest";
import type { GroupPlan } from "../plan/types.ts";
import type { Session } from "../session.ts";
import { importLabel } from "../types.ts";
import { shareVolumes, unshareVolumes } from "./volumes.ts";

const volume = { name: "db", node: "n1", directory: "/docker/db", isManaged: false };
const plan = { volumes: [volume] } as unknown as GroupPlan;

function openSession(importId: string | undefined, hasData: boolean) {
  const changes: string[] = [];
  const found = { Mountpoint: "/shoal/db", Labels: { [importLabel]: importId } };
  const session = {
    journal: { id: "own" },
    print: () => {},
    waitUntil: (check: () => Promise<unknown>) => check(),
    shoal: () => ({
      post: async () => found,
      find: async () => found,
      remove: async (path: string) => changes.push(`remove ${path}`),
    }),
    operations: () => ({
      holdsNoData: async () => !hasData,
      linkVolume: async () => changes.push("link"),
    }),
  };
  return { session: session as unknown as Session, changes };
}

test.for([
  ["its own link", "own", false, ["remove /volumes/db"]],
  ["its own volume with data", "own", true, []],
  ["the volume of another import", "other", false, []],
  ["a user's volume", undefined, false, []],
] as const)("going back finds %s", async ([, importId, hasData, expected]) => {
  const { session, changes } = openSession(importId, hasData);
  await unshareVolumes(session, plan);
  expect(changes).toEqual(expected);
});

test("a volume that Shoal already has is not linked to Docker's", async () => {
  const [own, foreign] = [openSession("own", false), openSession(undefined, false)];
  await shareVolumes(own.session, plan);
  await expect(shareVolumes(foreign.session, plan)).rejects.toThrow("Shoal already has a volume");
  expect([own.changes, foreign.changes]).toEqual([["link"], []]);
});
