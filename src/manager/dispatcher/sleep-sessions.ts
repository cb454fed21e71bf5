/** Connects sleep and wake to the dispatcher's sessions and to the load that they report. */

import type { ScaleSamples } from "../../features/scaling/control/samples.ts";
import { Sleeper } from "../../features/sleep/control/sleeper.ts";
import { type Clock, monotonic } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Store } from "../../store/types.ts";
import type { RowWriter } from "./row-writer.ts";

export function createSleeper(
  options: { readonly store: Store; readonly clock: Clock; readonly random: Random },
  writer: RowWriter,
  samples: ScaleSamples,
  sessions: ReadonlyMap<string, unknown>,
): Sleeper {
  const clock = monotonic(options.clock);
  return new Sleeper({
    view: () => options.store.view(),
    write: (key, write) => writer.write(key, write, () => {}),
    facts: {
      hasSession: (nodeId) => sessions.has(nodeId),
      getCpu: (task) => samples.getCpu(task, clock.now()),
    },
    getLastTrafficAt: (serviceId) => samples.getLastTrafficAt(serviceId),
    clock,
    wallClock: options.clock,
    random: options.random,
  });
}
