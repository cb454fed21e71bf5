import { expect, test } from "vitest";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { insertRow } from "../../../store/actions.ts";
import { createCluster } from "../../volumes/control/testing/volume-cluster.ts";
import { newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { writeBackupState } from "../control/lookup.ts";
import type { RestorePlan } from "../model/plan.ts";
import { createSwarmBackupBackend, type RestoreHost } from "./swarm-backups.ts";

function snapshot(id: string, time: number, lineage = "own") {
  return { id, time: time as InstantMs, sizeBytes: 1, mode: "pause", origin: { lineage } };
}

const planned = snapshot("planned", 2);
const [older, newer, newest] = [snapshot("older", 1), snapshot("newer", 3), snapshot("newest", 4)];

test.each([
  ["a drill keeps a snapshot that still exists", true, [planned, newer], "planned"],
  ["a drill takes the newest one in place of a removed one", true, [newer, newest], "newest"],
  ["a drill takes no older one", true, [older], "planned"],
  ["a drill takes none with other data", true, [snapshot("other", 3, "other")], "planned"],
  ["a restore takes only what its plan has listed", false, [newer], "planned"],
])("%s", async (_, isDrill, listed, expected) => {
  const { fixture, random, volume } = createCluster();
  const { store, proposer, clock } = fixture;
  const data = Buffer.from("RESTIC_REPOSITORY=/repo\nRESTIC_PASSWORD=word\n").toString("base64");
  const volumes = [
    { name: "db", secretId: "s", snapshot: planned, lineage: "own", hostname: null },
  ];
  const plan = { isDrill, volumes, nodeLabels: [] } as unknown as RestorePlan;
  const row = { id: "v", name: "db", labels: {}, copyId: "c", state: "missing" } as const;
  proposer.commit([
    insertRow("secrets", {
      id: "s",
      spec: { name: "offsite", labels: {}, data, templating: null },
    }),
    insertRow("volumes", newManagedVolume(row)),
    writeBackupState(store.view(), { restore: { plan, isJoining: true } }),
  ]);
  const access: Pick<StoreAccess, "view" | "change"> = {
    view: async () => store.view(),
    async change(_name, decide) {
      const result = decide(store.view(), undefined as never);
      proposer.commit(result.group);
      return result;
    },
  };
  async function listVolume() {
    // The store changes while restic runs, so an earlier view of the store is not valid.
    fixture.setNode("n3", { state: "down" });
    return listed;
  }
  const restoreHost = { openRepository: () => ({ listVolume }) } as unknown as RestoreHost;
  const options = { swarm: undefined as never, restoreHost, clock, random };
  await createSwarmBackupBackend(access as StoreAccess, options).continueRestore();
  expect(volume("db").transfer?.restore?.snapshot.id).toBe(expected);
});
