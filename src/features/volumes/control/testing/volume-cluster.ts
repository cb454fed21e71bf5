/** A simulated cluster for the tests of managed volumes. */
import type { Random } from "../../../../lib/random.ts";
import { orchestratorControllers } from "../../../../manager/orchestrator/controllers.ts";
import { placementController } from "../../../../manager/placement/placement.ts";
import { createTestClock } from "../../../../manager/testing/clock.ts";
import {
  type ClusterFixture,
  createClusterFixture,
} from "../../../../manager/testing/cluster-fixture.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testServiceSpec, testTaskSpec } from "../../../../manager/testing/rows.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../../model/service.ts";
import type { Labels } from "../../../../model/stored.ts";
import type { Mount } from "../../../../model/task.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { AssignmentReport } from "../../../../wire/volumes.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import { volumeAssignments } from "../assignments.ts";
import { volumeController } from "../controller.ts";
import { volumeDeclarationController } from "../declare.ts";
import { createFallbackController } from "../fallback.ts";
import { storeLocation } from "../locate.ts";
import { requireVolume } from "../lookup.ts";
import { storeReport } from "../reports.ts";

export const follow: Labels = { "shoal.volume": "follow" };
export const nodeIds: readonly string[] = ["n1", "n2", "n3"];

export function spec(mounts: readonly Mount[], changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const task = testTaskSpec();
  return testServiceSpec({
    name: "db",
    mode: { kind: "replicated", replicas: 1 },
    task: { ...task, container: { ...task.container, mounts } },
    ...changes,
  });
}

export function constrained(base: ServiceSpec, constraint: string, maxReplicas = 0): ServiceSpec {
  const placement = { constraints: [constraint], spreadOver: [], maxReplicas, platforms: [] };
  return { ...base, task: { ...base.task, placement } };
}

export interface VolumeCluster {
  readonly fixture: ClusterFixture;
  readonly random: Random;
  volume(name: string): ManagedVolume;
  setVolume(name: string, changes: Partial<ManagedVolume>): void;
  drain(id: string): void;
  /** Advances the time, and calls `observe` after every step. */
  run(durationMs: number, observe?: () => void): Promise<void>;
}

/** Returns a cluster whose nodes complete every volume assignment. */
export function createCluster(): VolumeCluster {
  const clock = createTestClock();
  const controllers = [
    ...orchestratorControllers,
    volumeDeclarationController,
    volumeController,
    createFallbackController(clock),
  ];
  const fixture = createClusterFixture(controllers, 1, 5, [placementController], clock);
  const { store, proposer } = fixture;
  fixture.addNodes(...nodeIds);
  for (const id of nodeIds) {
    const { description } = fixture.node(id);
    const featureLevel = currentLevel;
    fixture.setNode(id, { description: description && { ...description, featureLevel } });
  }
  const report = (nodeId: string, result: AssignmentReport) => {
    const action = storeReport(result, nodeId, store.view(), clock.now());
    if (action !== null) proposer.commit([action]);
  };
  const respond = (nodeId: string) => {
    for (const job of volumeAssignments(store.view(), nodeId)) {
      const { volumeId } = job;
      if (job.role === "probe") {
        const view = store.view();
        const probes = new Map(nodeIds.map((id) => [id, { result: "none" } as const]));
        const action = storeLocation(requireVolume(view, job.name), probes, view);
        if (action !== null) proposer.commit([action]);
      } else if (job.role === "holder") {
        report(nodeId, { ...job, kind: "holder", problem: null, sizeBytes: 1 });
      } else if (job.role === "target") report(nodeId, { ...job, kind: "target", error: null });
      else if (job.role === "old" && job.action !== "seal")
        report(nodeId, { kind: "set-aside", volumeId, copyId: job.copyId });
    }
  };
  return {
    fixture,
    random: createTestRandom(7),
    volume: (name: string): ManagedVolume => requireVolume(store.view(), name),
    setVolume(name: string, changes: Partial<ManagedVolume>) {
      proposer.commit([updateRow("volumes", requireVolume(store.view(), name), changes)]);
    },
    drain(id: string) {
      fixture.setNode(id, { spec: { ...fixture.node(id).spec, availability: "drain" } });
    },
    async run(durationMs: number, observe: () => void = () => {}) {
      for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 100) {
        await clock.advance(100);
        for (const id of nodeIds) {
          if (store.view().table("nodes").get(id)?.state === "ready") respond(id);
        }
        observe();
      }
    },
  };
}
