/**
 * The client of the `volumes` scenario. Its services share volumes and have one volume per slot. It
 * drains nodes, updates services, and moves, cancels and promotes volumes.
 */

import { testVolumeMount } from "../../src/features/volumes/control/testing/volume-fixture.ts";
import {
  cancelTransfer,
  moveVolume,
  promoteStandby,
} from "../../src/features/volumes/control/volumes.ts";
import { findCopy } from "../../src/features/volumes/model/copies.ts";
import { findHolder } from "../../src/features/volumes/node/agent-part.ts";
import { nsPerMs } from "../../src/lib/clock.ts";
import { errorMessage, ShoalError } from "../../src/lib/errors.ts";
import { commit } from "../../src/manager/control/commit.ts";
import { createService, removeService, updateService } from "../../src/manager/control/services.ts";
import { testServiceSpec, testTaskSpec } from "../../src/manager/testing/rows.ts";
import type { ServiceSpec } from "../../src/model/service.ts";
import { updateRow } from "../../src/store/actions.ts";
import type { ActionGroup, View } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../machine.ts";
import type { SimRandom } from "../random.ts";

const volumesByService: Readonly<Record<string, readonly string[]>> = {
  single: ["single"],
  slots: ["slot-{{.Task.Slot}}"],
  writer: ["shared", "journal"],
  reader: ["shared"],
};
/** The volumes of one task could be promoted on different nodes, so only single ones are listed. */
const promotableVolumes = ["single", "slot-1", "slot-2"];
const fullPerMille = 100;
/** How long a node stays down for a promotion. */
const outageMs = 20_000;
const isolationMs = 3_000;
const watchIntervalMs = 25;

export class VolumeWorkload {
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  #version = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("volume workload");
    for (const machine of cluster.machines) {
      machine.volumeDisk.fullPerMille = fullPerMille;
      machine.volumeDisk.readSource = (nodeId, name, { jobId, mustBeSealed }) => {
        const source = cluster.machines.find((other) => other.nodeId === nodeId);
        const holder = findHolder(source?.agent?.parts ?? [], name);
        const copy = source?.volumeDisk.volumes.get(name);
        if (copy === undefined || copy.copyId !== holder?.copyId) return null;
        if (!holder.readers.some((reader) => reader.jobId === jobId)) return null;
        if (mustBeSealed && !copy.isSealed) return null;
        const isWritten = copy.writers.some((id) => source?.executor.isRunning(id));
        return { writers: copy.writers, isTorn: isWritten };
      };
    }
  }

  /** Sends requests until the time `until`. */
  start(until: number): void {
    const { world, mix, machines } = this.#cluster;
    const isStarting = this.#version < Object.keys(volumesByService).length;
    const at = world.after(this.#random.between(1, isStarting ? 100 : 2 * mix.thinkMs));
    if (at >= until) {
      for (const { volumeDisk } of machines) volumeDisk.fullPerMille = 0;
      return;
    }
    world.schedule(at, "volume client", () => {
      this.#request((view) => this.#decide(view));
      this.start(until);
    });
  }

  /**
   * Crashes a node that is about to start a task, promotes the standby copy of the task's volume,
   * and restarts the node. Its database then has a task for an old generation. Random faults rarely
   * produce this sequence.
   */
  loseStartingNodes(until: number): void {
    const { world, machines, network } = this.#cluster;
    const volumes = this.#cluster.leader()?.store.view().table("volumes");
    const hasStandby = (name: string) =>
      promotableVolumes.includes(name) &&
      [...(volumes?.by("name", name) ?? [])].some((volume) => findCopy(volume, "standby"));
    const later = (delayMs: number, work: () => void) => {
      if (world.after(delayMs) < until) world.schedule(world.after(delayMs), "volume fault", work);
    };
    for (const machine of machines) {
      const name = findStartingVolumes(machine).find(hasStandby);
      if (name === undefined) continue;
      machine.crash();
      for (let delayMs = 1_000; delayMs < outageMs; delayMs += 1_000) {
        later(delayMs, () =>
          this.#request((view) => promoteStandby(view, name, this.#random).group),
        );
      }
      later(outageMs, () => {
        // The node acts on its database before it can reach a manager.
        for (const { host } of machines.filter((other) => other !== machine)) {
          network.stall(machine.host, host, world.after(isolationMs));
        }
        machine.start();
      });
      later(2 * outageMs, () => this.loseStartingNodes(until));
      return;
    }
    later(watchIntervalMs, () => this.loseStartingNodes(until));
  }

  #request(decide: (view: View) => ActionGroup): void {
    this.#send(decide).catch((error: unknown) => {
      if (error instanceof ShoalError) return;
      this.#cluster.world.fail(`a request failed: ${errorMessage(error)}`);
    });
  }

  async #send(decide: (view: View) => ActionGroup): Promise<void> {
    const leader = this.#cluster.leader();
    const group = leader === null ? [] : decide(leader.store.view());
    if (leader === null || group.length === 0) return;
    const { proposalId, index } = await commit(leader.raft, group, "volumes");
    this.#cluster.safety.acknowledge(proposalId, index);
  }

  #decide(view: View): ActionGroup {
    const random = this.#random;
    const now = this.#cluster.world.now();
    const services = view.table("services");
    const missing = Object.keys(volumesByService).find(
      (name) => services.by("name", name).next().done === true,
    );
    if (missing !== undefined) return createService(view, this.#spec(missing), random, now).group;
    const { id, spec, meta } = random.pick([...services.all()]);
    const node = random.pick([...view.table("nodes").all()]);
    const volumes = [...view.table("volumes").all()];
    if (volumes.length === 0) return [];
    const { name } = random.pick(volumes);
    const promotable = random.pick(promotableVolumes);
    const requests: readonly (() => ActionGroup)[] = [
      () => (random.chance(300) ? removeService(view, id).group : []),
      () => updateService(view, id, meta.version, this.#spec(spec.name), now).group,
      () => moveVolume(view, name, node.id, now, random).group,
      () => moveVolume(view, name, null, now, random).group,
      () => cancelTransfer(view, name, now).group,
      () => promoteStandby(view, promotable, random).group,
      () => {
        const availability = random.pick(["active", "active", "drain"] as const);
        return [updateRow("nodes", node, { spec: { ...node.spec, availability } })];
      },
    ];
    return random.pick(requests)();
  }

  #spec(name: string): ServiceSpec {
    this.#version += 1;
    const task = testTaskSpec({
      restart: { condition: "any", delayNs: 100 * nsPerMs, maxAttempts: 0, windowNs: 0 },
    });
    const labels = { "shoal.volume": "follow", "shoal.volume.standby": "2m" };
    const mounts = (volumesByService[name] ?? []).map((source) => testVolumeMount(source, labels));
    const env = [`VERSION=${this.#version}`];
    return testServiceSpec({
      name,
      mode: { kind: "replicated", replicas: name === "slots" ? 3 : 1 },
      task: { ...task, container: { ...task.container, mounts, env } },
    });
  }
}

/** Returns the volumes of the tasks that a node has been told to start, but has not started yet. */
function findStartingVolumes({ agent, executor }: Machine): readonly string[] {
  return [...(agent?.assignments.tasks.values() ?? [])]
    .filter(({ id, desired }) => desired === "running" && !executor.isRunning(id))
    .filter(({ id }) => agent?.statusOf(id)?.state === "starting")
    .flatMap(({ volumes = [] }) => volumes.map(({ name }) => name));
}
