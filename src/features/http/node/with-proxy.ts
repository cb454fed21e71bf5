/**
 * Passes a node's network assignments on to its proxy. A revision counts as applied only when the
 * proxy has it too, so the leader stops a task only after it gets no new requests.
 */
import { after, type Clock } from "../../../lib/clock.ts";
import type { Networks } from "../../../overlay-net/node/networks.ts";
import { networksWaitMs } from "./limits.ts";
import type { HttpProxy } from "./proxy.ts";

export function withProxy(
  networks: Networks,
  proxy: Pick<HttpProxy, "setPlace" | "apply">,
  clock: Clock,
): Networks {
  let cancelWait: (() => void) | null = null;
  const apply = () => {
    cancelWait?.();
    cancelWait = null;
    return proxy.apply();
  };
  return {
    adopt: (task, container) => networks.adopt(task, container),
    start: () => networks.start(),
    stop() {
      cancelWait?.();
      networks.stop();
    },
    prepare: (task) => networks.prepare(task),
    connect: (task) => networks.connect(task),
    attach: (task, containerId) => networks.attach(task, containerId),
    release: (taskId) => networks.release(taskId),
    assign(assignment) {
      const { proxyAttachment: attachment } = assignment;
      const isNeighbor = ({ networkId }: { networkId: string }) =>
        networkId === attachment?.networkId;
      const peers = assignment.peers.filter(isNeighbor);
      const sleepers = new Map(
        assignment.endpoints.flatMap(({ key, sleep, virtualAddresses }) => {
          const { address } = virtualAddresses.find(isNeighbor) ?? {};
          return sleep && address ? [[key, { ...sleep, address }]] : [];
        }),
      );
      proxy.setPlace(attachment ? { attachment, peers, sleepers } : null);
      networks.assign(assignment);
      // A failure on another network must not freeze the routes.
      cancelWait ??= clock.wakeAt(after(clock.now(), networksWaitMs), () => void apply());
    },
    onApplied(listener) {
      networks.onApplied((revision) => void apply().then(() => listener(revision)));
    },
  };
}
