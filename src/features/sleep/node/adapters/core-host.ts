/** Holds and counts connections with the native core. */

import type { Engine } from "../../../../engine/engine.ts";
import { taskContainerId } from "../../../../model/task-container-id.ts";
import type { NativeCore } from "../../../../wire/native-core.ts";
import type { SleepHost, SleepProxy } from "../sleep-agent.ts";

type Counts = Awaited<ReturnType<SleepHost["count"]>>;

export function createSleepHost(
  native: NativeCore,
  engine: Pick<Engine, "hasActiveExec" | "volumes">,
  getHoldProblem: () => string | null,
  proxy: SleepProxy,
  /** Adds the connections of `shoal service forward`, which do not pass through a network. */
  addForwarded: (counts: Counts) => Counts,
): SleepHost {
  return {
    proxy,
    count: async (sandboxes) =>
      addForwarded((await native.call("connections-count", { sandboxes })).counts),
    listWaiting: async () => (await native.call("hold-list", {})).waiting,
    onHeld: (listener) => native.onEvent((event) => event.event === "held" && listener(event)),
    getHoldProblem,
    hasExec: (taskId) => engine.hasActiveExec(taskContainerId(taskId)),
    keepVolumes: (serviceNames) => engine.volumes.protection.setSleepingServices(serviceNames),
  };
}
