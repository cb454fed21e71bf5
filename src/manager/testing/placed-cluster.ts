/** An in-memory cluster of one manager and two workers, with the real allocator and placement. */

import type { Availability } from "../../model/node.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Placement } from "../../model/task.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { placementController } from "../placement/placement.ts";
import { type ClusterFixture, createClusterFixture } from "./cluster-fixture.ts";

/** Tasks start and stop in less time than this. */
const settleMs = 1_000;

export class PlacedCluster {
  readonly world: ClusterFixture = createClusterFixture(orchestratorControllers, 1, 5, [
    allocatorController,
    placementController,
  ]);

  constructor() {
    const { world } = this;
    world.addNodes("m1", "w1", "w2");
    world.setNode("m1", { role: "manager", spec: { ...world.node("m1").spec, role: "manager" } });
  }

  async create(id: string, spec: ServiceSpec): Promise<void> {
    this.world.createService(id, { ...spec, name: id });
    await this.world.clock.advance(settleMs);
  }

  async setLabels(id: string, labels: Readonly<Record<string, string>>): Promise<void> {
    this.world.setNode(id, { spec: { ...this.world.node(id).spec, labels } });
    await this.world.clock.advance(settleMs);
  }

  async setAvailability(id: string, availability: Availability): Promise<void> {
    this.world.setNode(id, { spec: { ...this.world.node(id).spec, availability } });
    await this.world.clock.advance(settleMs);
  }

  /** Returns the sorted nodes of the tasks that run and are meant to. */
  nodesOf(serviceId: string): readonly string[] {
    const tasks = this.world.running(serviceId).filter(({ desired }) => desired === "running");
    return tasks.map(({ nodeId }) => nodeId ?? "").sort();
  }

  /** Returns the reason of each pending task. */
  reasonsOf(serviceId: string): readonly (string | null)[] {
    const tasks = this.world.tasks(serviceId).filter(({ status }) => status.state === "pending");
    return tasks.map(({ status }) => status.error);
  }
}

export function replicas(count: number): Pick<ServiceSpec, "mode"> {
  return { mode: { kind: "replicated", replicas: count } };
}

export function placedBy(...constraints: string[]): { readonly placement: Placement } {
  return { placement: { constraints, spreadOver: [], maxReplicas: 0, platforms: [] } };
}
