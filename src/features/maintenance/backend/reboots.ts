/** Serves the requests for reboots from a manager's store. */
import type { RebootBackend } from "../../../backend/reboots.ts";
import { predict } from "../../../daemon/common/predictions.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import {
  abortReboot,
  beginReboot,
  describeReboot,
  describeReboots,
  planReboot,
  setRebootWindow,
} from "../control/requests.ts";
import { createSwarmProbes } from "../control/swarm-probes.ts";

export function createRebootBackend(
  store: StoreAccess,
  clock: Clock,
  random: Random,
): RebootBackend {
  return {
    status: async () => describeReboots(await store.view(), clock.now()),
    setWindow: async (text) =>
      (await store.change("reboot window", (view) => setRebootWindow(view, text))).warnings,
    async begin(reference, isForced, signal) {
      const { raft } = (await store.linearizedState()).manager;
      const probes = createSwarmProbes(raft, clock, random);
      const request = { id: random.id(), isForced, startedAt: clock.now() };
      const reboot = await predict(
        store,
        (view) => planReboot(view, reference, probes, request),
        signal,
      );
      await store.change(reference, (view) => ({ group: beginReboot(view, reboot) }));
      return describeReboot(reboot);
    },
    abort: async () => describeReboot((await store.change("reboot", abortReboot)).reboot),
  };
}
