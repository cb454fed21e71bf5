/** A simulated cluster whose nodes can be made to hang in each step of a transfer or a standby run. */

import { orchestratorControllers } from "../../../../manager/orchestrator/controllers.ts";
import { placementController } from "../../../../manager/placement/placement.ts";
import {
  type ClusterFixture,
  createClusterFixture,
} from "../../../../manager/testing/cluster-fixture.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testServiceSpec, testTaskSpec } from "../../../../manager/testing/rows.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../../model/service.ts";
import type { Labels } from "../../../../model/stored.ts";
import type { TaskSpec } from "../../../../model/task.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import type { View } from "../../../../store/types.ts";
import type { AssignmentReport, VolumeAssignment } from "../../../../wire/volumes.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";
import { volumeAssignments } from "../assignments.ts";
import { volumeController } from "../controller.ts";
import { requireVolume } from "../lookup.ts";
import { storeReport } from "../reports.ts";
import { cancelTransfer, moveVolume } from "../volumes.ts";
import { testVolumeMount } from "./volume-fixture.ts";

export type Step = "copying" | "last-pass" | "activating" | "standby";

const nodeIds = ["n1", "n2", "n3"];
const tickMs = 500;

export class TransferCluster {
  readonly fixture: ClusterFixture = createClusterFixture(
    [...orchestratorControllers, volumeController],
    1,
    5,
    [placementController],
  );
  /** Returns true if the nodes do not finish this step for the volume. */
  hangs: (step: Step, name: string) => boolean = () => false;
  readonly #random = createTestRandom(7);

  constructor() {
    const { fixture } = this;
    fixture.addNodes(...nodeIds);
    for (const id of nodeIds) this.setLevel(id, currentLevel);
  }

  get view(): View {
    return this.fixture.store.view();
  }

  setLevel(nodeId: string, featureLevel: number): void {
    const { description } = this.fixture.node(nodeId);
    this.fixture.setNode(nodeId, { description: description && { ...description, featureLevel } });
  }

  /** Creates volumes with the label `shoal.volume=follow` on n1. */
  addVolumes(names: readonly string[], labels: Labels = {}): void {
    for (const name of names) {
      const ids = { id: this.#random.id(), copyId: this.#random.id() };
      const location = { state: "ready", nodeId: "n1", nodeName: "n1" } as const;
      const all = { "shoal.volume": "follow", ...labels };
      const row = newManagedVolume({ name, labels: all, ...ids, ...location });
      this.fixture.proposer.commit([insertRow("volumes", row)]);
    }
  }

  async addService(
    name: string,
    sources: readonly string[],
    replicas = 1,
    changes: Partial<TaskSpec> = {},
  ): Promise<void> {
    const task = testTaskSpec(changes);
    const container = { ...task.container, mounts: sources.map((one) => testVolumeMount(one, {})) };
    const mode: ServiceSpec["mode"] = { kind: "replicated", replicas };
    this.fixture.createService(name, testServiceSpec({ name, mode, task: { ...task, container } }));
    await this.run(1_000);
  }

  scale(name: string, replicas: number): void {
    const { spec } = this.fixture.service(name);
    this.fixture.updateService(name, { ...spec, mode: { kind: "replicated", replicas } });
  }

  volume(name: string): ManagedVolume {
    return requireVolume(this.view, name);
  }

  setVolume(name: string, changes: Partial<ManagedVolume>): void {
    this.fixture.proposer.commit([updateRow("volumes", this.volume(name), changes)]);
  }

  move(name: string, nodeId: string | null): void {
    const { proposer, clock } = this.fixture;
    proposer.commit(moveVolume(this.view, name, nodeId, clock.now(), this.#random).group);
  }

  cancel(name: string): void {
    const { proposer, clock } = this.fixture;
    proposer.commit(cancelTransfer(this.view, name, clock.now()).group);
  }

  drain(nodeId: string): void {
    const { spec } = this.fixture.node(nodeId);
    this.fixture.setNode(nodeId, { spec: { ...spec, availability: "drain" } });
  }

  /** Returns the nodes on which the service runs. */
  runsOn(service: string): readonly (string | null)[] {
    return this.fixture
      .running(service)
      .flatMap(({ desired, nodeId }) => (desired === "running" ? [nodeId] : []));
  }

  report(nodeId: string, report: AssignmentReport): void {
    const action = storeReport(report, nodeId, this.view, this.fixture.clock.now());
    if (action !== null) this.fixture.proposer.commit([action]);
  }

  /** Advances the time, and calls `observe` after every tick. */
  async run(durationMs: number, observe: () => void = () => {}): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += tickMs) {
      await this.fixture.clock.advance(tickMs);
      for (const nodeId of nodeIds.filter((id) => this.fixture.node(id).state === "ready")) {
        for (const job of volumeAssignments(this.view, nodeId)) this.#respond(nodeId, job);
      }
      observe();
    }
  }

  #respond(nodeId: string, job: VolumeAssignment): void {
    const { volumeId, name } = job;
    if (job.role === "holder" && !(job.state === "activating" && this.hangs(job.state, name))) {
      const { copyId } = job;
      this.report(nodeId, { kind: "holder", volumeId, copyId, problem: null, sizeBytes: 1 });
    } else if (job.role === "target" && !this.hangs(job.isFinal ? "last-pass" : "copying", name)) {
      this.report(nodeId, { ...job, kind: "target", error: null });
    } else if (job.role === "standby" && !this.hangs("standby", name)) {
      this.report(nodeId, { kind: "pause", volumeId, cause: "standby", durationMs: 1 });
      this.report("n1", { kind: "pause", volumeId, cause: "standby", durationMs: 250 });
      this.report(nodeId, { ...job, kind: "standby", ageMs: 0, error: null });
    } else if (job.role === "old" && job.action === "expire") {
      this.report(nodeId, { kind: "set-aside", volumeId, copyId: job.copyId });
    }
  }
}
