/**
 * Checks that agents accept assignments from managers of an earlier release, using recorded
 * messages.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { applyComplete, applyIncremental, noAssignments } from "./assignments.ts";

const file = new URL("./testing/earlier-assignments.json", import.meta.url);
const { all, diff } = JSON.parse(readFileSync(file, "utf8"));

test("an earlier manager's assignments get empty values for the newer fields", () => {
  const { state, change } = applyComplete(noAssignments, all);
  expect([...state.tasks.values()]).toMatchObject([
    {
      id: "t1",
      hostPorts: [],
      genericResources: [],
      spec: { genericReservations: [], container: { secrets: [], configs: [], health: null } },
    },
  ]);
  expect([...state.networks.values()]).toMatchObject([{ id: "front", removed: false }]);
  expect([...state.peers.values()]).toMatchObject([{ serviceId: "", hostname: "" }]);
  expect([state.endpoints.size, state.secrets.size, state.configs.size]).toEqual([0, 0, 0]);
  expect(change.putTasks).toHaveLength(1);

  const after = applyIncremental(state, diff);
  expect(after?.removedTasks).toEqual(["t1"]);
  expect(after?.state).toMatchObject({ revision: 2, tasks: new Map(), peers: new Map() });
});
