/**
 * Keeps the last snapshot compressed in memory. The Raft core holds it for a peer that is too far
 * behind, which is rare, and it is larger than the store because it repeats the spec in every task.
 */
import { promisify } from "node:util";
import { createInflate, deflate } from "node:zlib";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { PeerId, Snapshot, Transport } from "../../raft/types.ts";
import type { SnapshotMessage } from "./snapshots.ts";

/** A smaller snapshot is kept as it is. */
const compressedBytesMin = 4 * 1024 * 1024;
const chunkSize = 1024 * 1024;

interface Original {
  readonly bytes: number;
  /** The restored snapshot while a transfer uses it. A transfer resumes only with the same object. */
  restored: WeakRef<Snapshot> | null;
  restoring: Promise<Snapshot> | null;
}

export class CompressedSnapshots {
  readonly #log: Log;
  readonly #originals = new WeakMap<Snapshot, Original>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Returns a stand-in that only a wrapped transport can send, or null to keep the snapshot. */
  async compress(snapshot: Snapshot): Promise<Snapshot | null> {
    const bytes = snapshot.data.length;
    if (bytes < compressedBytesMin) return null;
    try {
      const data = await promisify(deflate)(snapshot.data, { level: 1, chunkSize });
      const standIn = { ...snapshot, data };
      this.#originals.set(standIn, { bytes, restored: null, restoring: null });
      return standIn;
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, "keeping a raft snapshot uncompressed");
      return null;
    }
  }

  /** Returns a transport that sends the original of each stand-in. */
  wrap(transport: Transport): Transport {
    const listeners = new Set<(peer: PeerId, ok: boolean) => void>();
    const newest = new Map<PeerId, SnapshotMessage>();
    const sendLater = async (message: SnapshotMessage, original: Original): Promise<void> => {
      newest.set(message.to, message);
      const snapshot = await restore(message.snapshot, original).catch((error: unknown) => {
        this.#log.error({ error: errorMessage(error) }, "decompressing a raft snapshot failed");
        return null;
      });
      if (newest.get(message.to) !== message) return;
      newest.delete(message.to);
      if (snapshot === null) for (const listener of listeners) listener(message.to, false);
      // The Raft node has stopped if it does not listen anymore.
      else if (listeners.size > 0) transport.send([{ ...message, snapshot }]);
    };
    return {
      send: (messages) => {
        const immediate = messages.filter((message) => {
          if (message.kind !== "snapshot") return true;
          const original = this.#originals.get(message.snapshot);
          if (original === undefined) newest.delete(message.to);
          else void sendLater(message, original);
          return original === undefined;
        });
        transport.send(immediate);
      },
      onMessage: (receive) => transport.onMessage(receive),
      onClosed: (listener) => transport.onClosed(listener),
      onSnapshotSent(listener) {
        const unsubscribe = transport.onSnapshotSent(listener);
        listeners.add(listener);
        return () => {
          listeners.delete(listener);
          unsubscribe();
        };
      },
      setPeers: (addresses) => transport.setPeers(addresses),
    };
  }
}

async function restore(standIn: Snapshot, original: Original): Promise<Snapshot> {
  const restored = original.restored?.deref();
  if (restored !== undefined) return restored;
  original.restoring ??= decompress(standIn, original.bytes);
  try {
    const snapshot = await original.restoring;
    original.restored = new WeakRef(snapshot);
    return snapshot;
  } finally {
    original.restoring = null;
  }
}

/** The chunks are copied as they arrive, because joining them at the end would block the event loop. */
async function decompress(standIn: Snapshot, bytes: number): Promise<Snapshot> {
  const data = new Uint8Array(bytes);
  let offset = 0;
  for await (const chunk of createInflate({ chunkSize }).end(standIn.data)) {
    data.set(chunk as Buffer, offset);
    offset += (chunk as Buffer).length;
  }
  return { ...standIn, data };
}
