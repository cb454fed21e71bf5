/** A stack on three nodes, for tests of user namespaces. */

import { requireCluster } from "../../../../manager/common/lookup.ts";
import { updateCluster } from "../../../../manager/control/swarm.ts";
import { explainTask } from "../../../../manager/placement/explain-task.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testDescription } from "../../../../manager/testing/rows.ts";
import { uncoveredServiceWarnings } from "../../../../manager/user-namespace-warnings.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import type { Labels } from "../../../../model/stored.ts";
import { userNamespaceOfTask } from "../../../../model/task-user-namespace.ts";
import type { UserNamespaceSupport } from "../../../../model/user-namespace.ts";
import { ReleaseFixture } from "./release-fixture.ts";

export const capable: UserNamespaceSupport = { problem: null, mapsTmpfs: true };
export const oldKernel: UserNamespaceSupport = { problem: "Linux is too old", mapsTmpfs: false };

/** Returns a stack file with the service `st_web`. */
export function web(keys = "", image = "app:1"): string {
  return `services: {web: {image: '${image}', ${keys}}}\nvolumes: {data: {}}`;
}

export class UserNamespaceFixture extends ReleaseFixture {
  setSwarmLabels(labels: Labels): void {
    const view = this.cluster.store.view();
    const { meta, spec } = requireCluster(view);
    const rotate = { workerToken: false, managerToken: false, unlockKey: false };
    this.cluster.proposer.commit(
      updateCluster(view, meta.version, { ...spec, labels }, rotate, createTestRandom(), null),
    );
  }

  /** Null stands for an earlier release. */
  setSupport(
    support: UserNamespaceSupport | null,
    ids: readonly string[] = ["n1", "n2", "n3"],
  ): void {
    const reported = support ? { userNamespaces: support } : { featureLevel: 15 };
    for (const hostname of ids) {
      const description = testDescription({ hostname, featureLevel: currentLevel, ...reported });
      this.cluster.setNode(hostname, { description });
    }
  }

  /** Returns the owner of each live task's IDs, `host`, or `unset`. */
  owners(): readonly string[] {
    return this.liveTasks().map((task) => {
      const request = userNamespaceOfTask(task);
      return request?.kind === "private" ? request.owner : (request?.kind ?? "unset");
    });
  }

  taskIds(): readonly string[] {
    return this.liveTasks().map(({ id }) => id);
  }

  explain(): string {
    const { store, clock } = this.cluster;
    return JSON.stringify(
      this.liveTasks().map((one) => explainTask(store.view(), one, clock.now())),
    );
  }

  uncovered(): string {
    return uncoveredServiceWarnings(this.cluster.store.view()).join("\n");
  }

  force(): Promise<void> {
    return this.update("st_web", ({ task, ...spec }) => ({
      ...spec,
      task: { ...task, forceUpdate: task.forceUpdate + 1 },
    }));
  }

  scale(replicas: number): Promise<void> {
    return this.update("st_web", (spec) => ({ ...spec, mode: { kind: "replicated", replicas } }));
  }

  async rollBack(backend: ReleaseFixture["backend"] = this.backend): Promise<void> {
    const options = { rollback: true, registryAuthFrom: "spec" } as const;
    await backend.services.update("st_web", this.service("st_web").meta.version, null, options);
    await this.settle();
  }
}
