/** Detects a manager whose disk has been restored to an earlier state. */
import type { Transport } from "../raft/types.ts";

/**
 * The commit index in a heartbeat is at most the last index that its recipient has acknowledged.
 * If the log is shorter, the returned transport calls `onOutdated` and carries no more messages.
 */
export function watchForOutdatedLog(
  transport: Transport,
  lastIndex: () => number,
  onOutdated: () => void,
): Transport {
  let isOutdated = false;
  return {
    send(messages) {
      if (!isOutdated) transport.send(messages);
    },
    onMessage: (receive) =>
      transport.onMessage((message) => {
        if (isOutdated) return;
        isOutdated = message.kind === "heartbeat" && message.commit > lastIndex();
        if (isOutdated) onOutdated();
        else receive(message);
      }),
    onClosed: (listener) => transport.onClosed(listener),
    onSnapshotSent: (listener) => transport.onSnapshotSent(listener),
    setPeers: (addresses) => transport.setPeers(addresses),
  };
}
