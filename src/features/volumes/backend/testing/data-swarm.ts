/** A simulated swarm whose nodes also take backups, for tests of the release steps that data has. */

import { present } from "../../../../lib/assert.ts";
import type { Random } from "../../../../lib/random.ts";
import { runToCompletion } from "../../../../lib/steps.ts";
import { assessService } from "../../../../manager/health/service-health.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import type { ServiceHealth } from "../../../../model/service-health.ts";
import type { Task } from "../../../../model/task.ts";
import { defineStack, noOptions } from "../../../stacks/backend/testing/stack-fixture.ts";
import type { DeploymentJson } from "../../../stacks/model/stack-plan.ts";
import { backupController } from "../../control/backups/controller.ts";
import { assignBackup, storeBackupReport } from "../../control/backups/jobs.ts";
import { requestBackup, startRestore } from "../../control/backups/requests.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { readSnapshot, writeOriginTags } from "../../model/backup-tags.ts";
import { CopySwarm } from "./copy-swarm.ts";

/** A job or a step fails while `failsSteps` is set. It takes 10 min if its image has `slow`. A task fails if that has `crash`. */
export class DataSwarm extends CopySwarm {
  /** The images of the jobs and steps that were told to start. */
  readonly runs: string[] = [];
  readonly random: Random = createTestRandom(7);
  failsSteps = false;
  #snapshotCount = 0;

  constructor() {
    super(undefined, [backupController]);
    const end = ({ spec, jobIteration, oneOff }: Task) => {
      const { image } = spec.container;
      if (jobIteration === undefined || oneOff?.kind === "pull") {
        return image.includes("crash") && !oneOff
          ? ({ afterMs: 0, state: "failed" } as const)
          : null;
      }
      const afterMs = image.includes("slow") ? 600_000 : 500;
      return { afterMs, state: this.failsSteps ? "failed" : "complete" } as const;
    };
    this.cluster.plan = { ...this.cluster.plan, end };
    this.cluster.store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table !== "tasks" || after?.desired !== "running" || before?.desired === "running")
          continue;
        if (after.jobIteration !== undefined) this.runs.push(after.spec.container.image);
      }
    });
  }

  /** Deploys as `shoal stack deploy` does. */
  async deployAtomically(text: string): Promise<DeploymentJson> {
    const options = { ...noOptions, atomic: { wantsBackup: false } };
    const result = await this.backend.stacks.deploy(defineStack(text), options);
    await this.settle();
    return result;
  }

  /** Returns the snapshot as a node reads it from the repository. */
  async takeSnapshot(name = "st_db"): Promise<BackupSnapshot> {
    const { clock, proposer } = this.cluster;
    proposer.commit(requestBackup(this.view, name, clock.now(), this.random).group);
    await clock.advance(1_000);
    const volume = this.volume(name);
    const { id: jobId, owner } = present(assignBackup(volume, this.view), "the backup job");
    const tags = writeOriginTags(present(owner, "the owner"), []);
    this.#snapshotCount += 1;
    const snapshot = readSnapshot(`${this.#snapshotCount}`.padEnd(64, "a"), clock.now(), tags);
    const progress = { bytesDone: 0, bytesTotal: 0 };
    const result = { error: null, snapshot, warning: null };
    const report = { kind: "backup", jobId, phase: "running", progress, result } as const;
    this.commit(storeBackupReport(volume, report, volume.nodeId ?? "", clock.now()));
    await clock.advance(1_000);
    return snapshot;
  }

  async restoreSnapshot(snapshot: BackupSnapshot, name = "st_db"): Promise<void> {
    const target = { name, nodeId: this.volume(name).nodeId ?? "", stack: undefined };
    const source = { secretId: "offsite", snapshot };
    const { clock, proposer } = this.cluster;
    proposer.commit(startRestore(this.view, target, source, clock.now(), this.random).group);
    await this.settle();
  }

  health(name: string): ServiceHealth {
    return runToCompletion(assessService(this.service(name), this.view, this.cluster.clock.now()));
  }

  /** Returns the running tasks of a service. */
  running(name: string): readonly Task[] {
    return this.cluster.running(this.service(name).id);
  }

  async missingSteps(name = "st_db"): Promise<readonly string[] | undefined> {
    return (await this.backend.managedVolumes.get(name)).missingSteps;
  }
}

export const backupLabels = "shoal.backup: offsite, shoal.backup.schedule: 'off'";

interface SiteOptions {
  /** `step`, `job` or `none`. */
  readonly migration?: string;
  /** The labels of the volume. */
  readonly labels?: string;
  readonly deploy?: string;
  readonly webLabels?: string;
}

/** Returns a site whose database is migrated by a release step, or by a job that the site waits for. */
export function siteFile(
  image: string,
  { migration = "step", labels = backupLabels, deploy = "", webLabels = "" }: SiteOptions = {},
): string {
  const isJob = migration === "job";
  const awaited = `shoal.depends_on: "${isJob ? "migrate:completed" : "db"}"`;
  const job = `
  migrate:
    image: '${image}'
    deploy: {mode: replicated-job, restart_policy: {condition: none}, labels: {shoal.depends_on: db}}`;
  return `services:
  db: {image: 'db:1', volumes: ['db:/data']}
  web:
    image: '${image}'
    ${migration === "step" ? "pre_start: [{command: [migrate]}]" : ""}
    deploy: {replicas: 2, labels: {${awaited}, ${webLabels}}, ${deploy}}${isJob ? job : ""}
volumes:
  db: {labels: {shoal.volume: pinned, ${labels}}}`;
}
