/**
 * Simulates the container networks of one machine. A network becomes ready shortly after it appears
 * in the assignment.
 */
import { failure } from "../src/lib/errors.ts";
import {
  type NetworkAssignment,
  type Networks,
  noNetworking,
} from "../src/overlay-net/node/networks.ts";
import type { AssignedTask } from "../src/wire/session.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

/** The maximum time that the simulated kernel takes to apply a change, in ms. */
const applyMsMax = 30;

/** Creates the Networks implementation for one run of the daemon. */
export function createSimNetworks(
  world: World,
  random: SimRandom,
  host: string,
  process: Process,
  onRoutesChanged: (taskIds: ReadonlySet<string>) => void,
): Networks {
  const listeners: ((revision: number) => void)[] = [];
  let assignment: NetworkAssignment | null = null;
  let started = false;

  /** The sequence numbers of the latest assignment and of the one that is in effect. */
  let latestSequence = 0;
  let appliedSequence = 0;

  function scheduleApply(): void {
    const { revision, peers } = assignment ?? { revision: 0, peers: [] };
    const sequence = ++latestSequence;
    world.schedule(
      world.after(random.between(1, applyMsMax)),
      `${host}:networks`,
      () => {
        if (!started || sequence < appliedSequence) return;
        appliedSequence = sequence;
        onRoutesChanged(new Set(peers.flatMap(({ named, taskId }) => (named ? [taskId] : []))));
        for (const listener of listeners) listener(revision);
      },
      process,
    );
  }
  function waitForNetworks(task: AssignedTask): Promise<void> {
    return new Promise((resolve, reject) => {
      world.schedule(
        world.after(random.between(0, applyMsMax)),
        `${host}:attach`,
        () => {
          const missing = task.attachments.find(
            ({ networkId }) => !assignment?.networks.some((network) => network.id === networkId),
          );
          if (missing === undefined) resolve();
          else
            reject(
              failure(
                "unavailable",
                `network ${missing.networkId} is not assigned to this node yet`,
              ),
            );
        },
        process,
      );
    });
  }
  return {
    adopt: () => {},
    start: () => {
      started = true;
      if (assignment !== null) scheduleApply();
    },
    stop: () => {
      started = false;
    },
    assign: (next) => {
      assignment = next;
      if (started) scheduleApply();
    },
    prepare: waitForNetworks,
    connect: () => Promise.resolve(noNetworking),
    attach: (task) => waitForNetworks(task),
    release: () => {},
    onApplied: (listener) => listeners.push(listener),
  };
}
