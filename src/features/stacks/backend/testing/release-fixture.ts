/** A stack whose tasks behave as their image or command says, for tests of releases. */

import type { Controller } from "../../../../manager/common/controller.ts";
import { testDescription } from "../../../../manager/testing/rows.ts";
import type { Task } from "../../../../model/task.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { DeploymentJson } from "../../model/stack-plan.ts";
import { defineStack, noOptions, StackFixture } from "./stack-fixture.ts";

/**
 * A job or a step takes 2 s, or 10 min if it is `slow`, and fails if it is `broken`. Another task
 * fails if its image has `crash`. No node can pull an image that has `missing`.
 */
export class ReleaseFixture extends StackFixture {
  /** The jobs and steps that were told to start, such as `st_web app:2 migrate`. */
  readonly runs: string[] = [];
  /** The tasks of other services that were told to start or to stop, in order, with those runs. */
  readonly events: string[] = [];

  constructor(otherControllers: readonly Controller[] = []) {
    super(1, otherControllers);
    const { cluster } = this;
    cluster.plan = {
      startMs: () => 50,
      stopMs: () => 20,
      failure: { error: "task: non-zero exit (3)", exitCode: 3 },
      end(task) {
        const text = describe(task);
        if (text.includes("missing")) return { afterMs: 0, state: "rejected" };
        if (task.jobIteration === undefined) {
          return text.includes("crash") ? { afterMs: 500, state: "failed" } : null;
        }
        const afterMs = text.includes("slow") ? 600_000 : 2_000;
        return { afterMs, state: text.includes("broken") ? "failed" : "complete" };
      },
    };
    cluster.store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table !== "tasks" || after === null || before?.desired === after.desired) continue;
        const isRun = after.jobIteration !== undefined;
        if (after.desired === "running" && isRun) this.runs.push(describe(after));
        if (after.desired === "running") this.events.push(`start ${describe(after)}`);
        else if (after.status.state === "running") this.events.push(`stop ${describe(after)}`);
      }
    });
  }

  /** Begins an atomic deployment, and does not let time pass. */
  begin(text: string, prune = false): Promise<DeploymentJson> {
    const options = { ...noOptions, atomic: { wantsBackup: false } };
    return this.backend.stacks.deploy(defineStack(text, prune), options);
  }

  async deployAtomically(text: string, prune = false): Promise<void> {
    await this.begin(text, prune);
    await this.settle();
    await this.settle();
  }

  /** Returns the outcomes of the stack's revisions. */
  async outcomes(): Promise<readonly string[]> {
    return (await this.backend.stacks.history("st")).map(({ Outcome }) => Outcome);
  }

  /** Returns the images of the running tasks of a service. */
  images(name: string): readonly string[] {
    const tasks = this.cluster.running(this.service(name).id);
    return tasks.map(({ spec }) => spec.container.image).sort();
  }

  /** Ends all running tasks of a service, as a crash does, and waits. */
  async kill(name: string): Promise<void> {
    for (const task of this.cluster.running(this.service(name).id)) {
      const now = this.cluster.clock.now();
      const status = { ...task.status, state: "failed", at: now, appliedAt: now } as const;
      this.cluster.proposer.commit([updateRow("tasks", task, { status })]);
    }
    await this.settle();
  }

  /** Returns the release step that is running. */
  runningStep(): Task {
    const step = this.liveTasks().find((task) => task.oneOff && task.status.state === "running");
    if (step === undefined) throw new Error("no release step is running");
    return step;
  }

  /** Makes the first node a manager whose release has this feature level. */
  setManagerLevel(featureLevel: number): void {
    const description = testDescription({ hostname: "n1", featureLevel });
    const manager = { raftId: "n1", address: "n1:2377" };
    this.cluster.setNode("n1", { role: "manager", manager, description });
  }

  async losePower(nodeId: string): Promise<void> {
    this.cluster.offlineNodes.add(nodeId);
    this.cluster.setNode(nodeId, { state: "down" });
    await this.settle();
  }
}

function describe({ serviceName, spec: { container } }: Task): string {
  return [serviceName, container.image, ...container.args].join(" ");
}
