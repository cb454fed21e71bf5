/** Gives the decisions on reboots the state of Raft, the task counts and the rehearsals. */

import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import { filterInSteps, mapInSteps } from "../../../lib/steps.ts";
import { countTasksInSteps } from "../../../manager/control/task-counts.ts";
import { simulateNodeLoss } from "../../../manager/node-loss-simulation.ts";
import type { RaftNode } from "../../../manager/raft-node.ts";
import { isJob } from "../../../model/service.ts";
import type { SwarmProbes } from "./probes.ts";

export function createSwarmProbes(
  raft: Pick<RaftNode, "status">,
  clock: Clock,
  random: Random,
): SwarmProbes {
  return {
    voters() {
      const { id, leader, membership, progress } = raft.status();
      // Only the leader knows which peers respond. It checks again before it orders a reboot.
      const isReachable = (voter: string) =>
        voter === id || progress.find((peer) => peer.id === voter)?.active !== false;
      return { all: membership.voters, reachable: membership.voters.filter(isReachable), leader };
    },
    *countServices(view) {
      const services = yield* filterInSteps(
        view.table("services").all(),
        ({ spec }) => !isJob(spec),
      );
      const counts = yield* countTasksInSteps(
        view,
        services.map(({ id }) => id),
      );
      return yield* mapInSteps(services, ({ id, spec }) => {
        const { running = 0, desired = 0 } = counts.get(id) ?? {};
        return { id, name: spec.name, running, desired };
      });
    },
    forecastLoss: (view, nodeId) =>
      simulateNodeLoss(view, {
        lostNodeIds: new Set([nodeId]),
        losesLeader: false,
        now: clock.now(),
        random,
      }),
  };
}
