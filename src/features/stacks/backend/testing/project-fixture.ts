/** A simulated swarm to which tests deploy the stack `st` as a project, with managed volumes. */

import type { StackDefinition } from "../../../../backend/stacks.ts";
import { after } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import type { RehearsalContext } from "../../../../manager/hooks.ts";
import { expandHostname } from "../../../../model/expand.ts";
import { projectLabel } from "../../../../model/image.ts";
import type { DeclaredVolume } from "../../../../model/image-volumes.ts";
import type { Task } from "../../../../model/task.ts";
import { withTaskHostname } from "../../../../model/task-hostname.ts";
import { writtenVolumeNames } from "../../../../model/volume-writers.ts";
import { volumeController } from "../../../volumes/control/controller.ts";
import { volumeDeclarationController } from "../../../volumes/control/declare.ts";
import { IdealVolumes } from "../../../volumes/control/ideal-volumes.ts";
import { defineStack, noOptions, StackFixture } from "./stack-fixture.ts";

export interface ProjectOptions {
  readonly prune?: boolean;
  readonly isAtomic?: boolean;
  readonly backend?: StackFixture["backend"];
}

/** A task fails if it has the variable `CRASH`. */
export class ProjectFixture extends StackFixture {
  /** The volumes of each image, by its name without a tag. */
  readonly volumesOf: Record<string, readonly DeclaredVolume[]> = {
    db: [{ path: "/data", content: "none" }],
  };
  isRegistryDown = false;

  constructor() {
    super(1, [volumeDeclarationController, volumeController]);
    const { cluster } = this;
    const { store, clock, proposer } = cluster;
    cluster.plan = {
      startMs: () => 50,
      stopMs: () => 20,
      end: ({ spec, jobIteration }) => {
        if (jobIteration !== undefined) return { afterMs: 500, state: "complete" };
        const crashes = spec.container.env.some((entry) => entry.startsWith("CRASH"));
        return crashes ? { afterMs: 500, state: "failed" } : null;
      },
    };
    const loop = {
      now: () => clock.now(),
      reportAfter: (ms: number, report: () => Parameters<typeof proposer.commit>[0] | null) =>
        clock.wakeAt(after(clock.now(), ms), () => {
          const group = report();
          if (group !== null) proposer.commit(group);
        }),
    };
    const responds = (nodeId: string) => !cluster.offlineNodes.has(nodeId);
    new IdealVolumes({ store, loop, responds } as unknown as RehearsalContext).start();
  }

  defineProject(text: string, prune = false): StackDefinition {
    const stack = defineStack(text, prune);
    return {
      ...stack,
      services: stack.services.map((spec) => ({
        ...spec,
        labels: { ...spec.labels, [projectLabel]: stack.name },
      })),
      findImageVolumes: async (image) => {
        if (this.isRegistryDown) throw failure("unavailable", "the registry is down");
        return this.volumesOf[image.replace(/[:@].*/, "")] ?? [];
      },
    };
  }

  /** Returns the warnings and the losses. */
  async deployProject(text: string, options: ProjectOptions = {}): Promise<string> {
    const { prune = false, isAtomic = true, backend = this.backend } = options;
    const atomic = isAtomic ? { wantsBackup: false } : undefined;
    const stack = this.defineProject(text, prune);
    const change = { kind: "deploy", stack, isDraft: false } as const;
    const { Warnings, Losses } = await backend.stacks.review(change, { ...noOptions, atomic });
    await backend.stacks.deploy(stack, { ...noOptions, atomic });
    await this.settle();
    await this.settle();
    return [...Warnings, ...Losses.map(({ Message }) => `loss: ${Message}`)].join("\n");
  }

  running(name: string): Task[] {
    return this.cluster.running(this.service(name).id).toSorted((a, b) => a.slot - b.slot);
  }

  /** Returns the host name and the volumes of each running task. */
  describe(name: string): string[] {
    return this.running(name).map((task) =>
      [getHostname(task), ...writtenVolumeNames(task)].join(" "),
    );
  }
}

export function getHostname(task: Task): string {
  return expandHostname(withTaskHostname(task), task, { hostname: "", os: "", architecture: "" });
}
