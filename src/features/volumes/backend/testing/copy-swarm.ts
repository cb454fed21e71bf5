/** A simulated swarm with the backed-up volume `shop_db`, whose nodes restore snapshots as a test says. */
import { after } from "../../../../lib/clock.ts";
import type { Controller } from "../../../../manager/common/controller.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import type { Action, View } from "../../../../store/types.ts";
import type { TargetAssignment, VolumeProbe } from "../../../../wire/volumes.ts";
import {
  defineStack,
  noOptions,
  StackFixture,
} from "../../../stacks/backend/testing/stack-fixture.ts";
import type { DeploymentJson } from "../../../stacks/model/stack-plan.ts";
import { volumeAssignments } from "../../control/assignments.ts";
import { withSchedule } from "../../control/backups/controller.ts";
import { findSecret } from "../../control/backups/jobs.ts";
import { volumeController } from "../../control/controller.ts";
import { volumeDeclarationController } from "../../control/declare.ts";
import { storeLocation } from "../../control/locate.ts";
import { requireVolume } from "../../control/lookup.ts";
import { findListedCopies } from "../../control/node-lists.ts";
import { storeReport } from "../../control/reports.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";

const nodeIds = ["n1", "n2", "n3"];
const tickMs = 250;

export class CopySwarm extends StackFixture {
  /** Returns the error of a restore, null for success, or "hangs". */
  restore: (job: TargetAssignment, nodeId: string) => string | null = () => null;
  /** The node of each restore that has been assigned, by the ID of its transfer. */
  readonly restores: Map<string, string> = new Map();

  constructor(repository = "rest:http://backups.test/", controllers: readonly Controller[] = []) {
    super(1, [volumeDeclarationController, volumeController, ...controllers]);
    const data = btoa(`RESTIC_REPOSITORY=${repository}\nRESTIC_PASSWORD=b`);
    const spec = { name: "offsite", labels: {}, data, templating: null };
    const source = newManagedVolume({
      id: "source",
      name: "shop_db",
      copyId: "c",
      stack: "shop",
      state: "ready",
      nodeId: "n3",
      nodeName: "n3",
      labels: { "shoal.backup": "offsite" },
    });
    this.commit(insertRow("secrets", { id: "offsite", spec }));
    this.commit(insertRow("volumes", source));
    this.backUp("a");
    this.cluster.plan = {
      ...this.cluster.plan,
      end: ({ oneOff }) => (oneOff?.kind === "step" ? { afterMs: 500, state: "complete" } : null),
    };
    const tick = () => {
      for (const nodeId of nodeIds) this.#respond(nodeId);
      this.cluster.clock.wakeAt(after(this.cluster.clock.now(), tickMs), tick);
    };
    tick();
  }

  get view(): View {
    return this.cluster.store.view();
  }

  commit(action: Action | null): void {
    if (action !== null) this.cluster.proposer.commit([action]);
  }

  volume(name = "st_db"): ManagedVolume {
    return requireVolume(this.view, name);
  }

  setVolume(name: string, changes: Partial<ManagedVolume>): void {
    this.commit(updateRow("volumes", this.volume(name), changes));
  }

  setLevel(nodeId: string, featureLevel: number = currentLevel): void {
    const { description } = this.cluster.node(nodeId);
    this.cluster.setNode(nodeId, { description: description && { ...description, featureLevel } });
  }

  /** Records a backup of the source that is an hour old. Its ID repeats `digit`. */
  backUp(digit: string, stack = "shop"): void {
    const now = this.cluster.clock.now();
    const snapshot = {
      id: digit.repeat(64),
      time: after(now, -3_600_000),
      sizeBytes: 9,
      mode: "pause",
    };
    const secret = { secretId: findSecret(this.view, "offsite")?.id ?? "", secretName: "offsite" };
    const last = { jobId: digit, ...secret, nodeId: "n3", stack, snapshot, warning: null };
    this.setVolume("shop_db", { backup: { ...withSchedule(undefined, "off", now), last } });
  }

  /** Deploys a stack, and does not let time pass. */
  begin(
    text: string,
    name = "st",
    backend: CopySwarm["backend"] = this.backend,
  ): Promise<DeploymentJson> {
    return backend.stacks.deploy(defineStack(text, false, name), noOptions);
  }

  /** Returns the nodes of the tasks that have been assigned, including release steps. */
  assignedNodes(): readonly (string | null)[] {
    return [...this.view.table("tasks").all()].flatMap(({ nodeId }) => nodeId ?? []);
  }

  #respond(nodeId: string): void {
    if (this.view.table("nodes").get(nodeId)?.state !== "ready") return;
    for (const job of volumeAssignments(this.view, nodeId)) {
      const report = (result: Parameters<typeof storeReport>[0]) =>
        this.commit(storeReport(result, nodeId, this.view, this.cluster.clock.now()));
      if (job.role === "probe") {
        const listed = findListedCopies(this.view, job.name).map((copy) => copy.nodeId);
        const probe = (id: string): VolumeProbe => ({
          result: listed.includes(id) ? "data" : "none",
        });
        const probes = new Map(nodeIds.map((id) => [id, probe(id)]));
        this.commit(storeLocation(this.volume(job.name), probes, this.view));
      } else if (job.role === "holder") {
        report({ ...job, kind: "holder", problem: null, sizeBytes: 1 });
      } else if (job.role === "target") {
        this.restores.set(job.transferId, nodeId);
        const error = this.restore(job, nodeId);
        if (error !== "hangs") report({ ...job, kind: "target", error });
      }
    }
  }
}

/** Returns a stack file whose service `db` mounts a copy. `keys` are further keys of the service. */
export function copyFile(keys = "", source = "shop_db", volumeKeys = ""): string {
  return `services:
  db: {image: 'db:1', volumes: ['db:/data'], ${keys}}
volumes:
  db: {labels: {shoal.volume.from: '${source}'}, ${volumeKeys}}`;
}
