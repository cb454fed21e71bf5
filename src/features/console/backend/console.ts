/** The managers' part of `shoal service exec`, `forward` and `run`. It applies the caller's rights. */
import type { ConsoleBackend } from "../../../backend/console.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { lookUp, nodeName } from "../../../manager/common/lookup.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { type Task, taskName } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import { checkTaskAccess } from "../../access/control/check.ts";
import { mayUseNode, withWorkerConstraint } from "../../access/control/managers.ts";
import { hideVolumeErrors, redactText } from "../../access/control/redact.ts";
import { chooseTask } from "../control/ready-task.ts";
import { createRun, describeRun, removeRun, renewRun, selectRunSpec } from "../control/runs.ts";

/** For a user, `restrictBackend` has already resolved each reference among the visible rows. */
export function createConsoleBackend(
  store: StoreAccess,
  clock: Clock,
  random: Random,
): ConsoleBackend {
  const { restrictedUser: user, change } = store;
  const redact = (text: string, view: View, tasks: Iterable<Task>): string => {
    if (user === null) return text;
    const volumes = new Set([...tasks].flatMap((task) => taskVolumes(task, view)));
    return redactText(hideVolumeErrors(text, [...volumes], view), user, view);
  };
  return {
    async findReadyTask(reference, slot) {
      const { view } = await store.linearizedState();
      const service = lookUp(view, "services", reference);
      const choice = chooseTask(
        view,
        service,
        slot,
        ({ nodeId }) => !user || mayUseNode(user, view, nodeId),
      );
      const found = {
        ServiceID: service.id,
        ServiceName: service.spec.name,
        Task: null,
        NeedsWake: false,
        Waiting: "",
      };
      if (choice.kind === "asleep")
        return { ...found, NeedsWake: true, Waiting: "the service is waking" };
      if (choice.kind === "waiting") {
        return {
          ...found,
          Waiting: redact(choice.reason, view, view.table("tasks").by("service", service.id)),
        };
      }
      const { task } = choice;
      if (user !== null) checkTaskAccess(user, view, task);
      const nodeId = task.nodeId ?? "";
      const Task = {
        Name: taskName(task),
        ContainerID: task.status.containerId ?? "",
        Node: nodeName(view, nodeId),
        CanForward: hasLevel(view.table("nodes").get(nodeId), featureLevels.releases),
      };
      return { ...found, Task };
    },
    async createRun(reference, request) {
      const { created } = await change(reference, (view) => {
        const service = lookUp(view, "services", reference);
        const released = selectRunSpec(view, service);
        const spec = user === null ? released : withWorkerConstraint(released, user, view);
        return createRun(view, { ...service, spec }, request, clock.now(), random);
      });
      return created;
    },
    async getRun(reference) {
      const { view } = await store.linearizedState();
      const task = findRun(view, reference);
      const run = describeRun(view, task);
      return { ...run, Message: redact(run.Message, view, [task]) };
    },
    async renewRun(reference) {
      await change(reference, (view) => ({
        group: renewRun(findRun(view, reference), clock.now()),
      }));
    },
    async removeRun(reference) {
      await change(reference, (view) => ({
        group: removeRun(findRun(view, reference), clock.now()),
      }));
    },
  };
}

function findRun(view: View, reference: string): Task {
  const task = lookUp(view, "tasks", reference);
  if (task.oneOff?.kind === "run") return task;
  throw failure("invalid", `task ${taskName(task)} was not started by "shoal service run"`);
}
