/** Contract tests that every Transport implementation must pass. */
import { afterEach, describe, expect, test } from "vitest";
import type { Entry, Message, PeerId, Snapshot, Transport } from "../types.ts";

/** A test network without random message loss, and its peers. */
export interface TransportFixture {
  /** Starts peer `id`, and gives all running peers each other's addresses. */
  open(id: PeerId): Promise<Transport>;
  /** Simulates a crash of the peer. The other peers see their connections to it close. */
  crash(id: PeerId): Promise<void>;
  /** Advances time until `condition` is true. Rejects after a timeout. */
  until(condition: () => boolean, description: string): Promise<void>;
  /** Closes all peers. */
  remove(): Promise<void>;
}

/** Records the messages and notifications that one peer receives, in order. */
interface RecordingPeer {
  readonly transport: Transport;
  readonly messages: Message[];
  readonly closed: PeerId[];
  readonly snapshots: { readonly peer: PeerId; readonly ok: boolean }[];
}

/** Registers the tests for one implementation. `createFixture` must return an empty network. */
export function transportSuite(name: string, createFixture: () => Promise<TransportFixture>): void {
  describe(`${name} as a Transport`, () => {
    let fixture: TransportFixture | null = null;
    const open = async (id: PeerId): Promise<RecordingPeer> => {
      fixture ??= await createFixture();
      return listenTo(await fixture.open(id));
    };
    const until = async (condition: () => boolean, description: string): Promise<void> => {
      await fixture?.until(condition, description);
    };
    /**
     * Resends a message until it arrives, because messages may be lost before the peers are
     * connected.
     */
    const sendUntilReceived = async (
      from: RecordingPeer,
      to: RecordingPeer,
      message: Message,
    ): Promise<void> => {
      const before = to.messages.length;
      await until(() => {
        if (to.messages.length > before) return true;
        from.transport.send([message]);
        return false;
      }, `a ${message.kind} from ${message.from} at ${message.to}`);
    };
    afterEach(async () => {
      await fixture?.remove();
      fixture = null;
    });

    test("send() delivers every kind of message intact", async () => {
      const a = await open("a");
      const b = await open("b");
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      b.messages.length = 0;
      const sent = messagesOfEveryKind("a", "b");
      a.transport.send(sent);
      await until(() => b.messages.some(({ kind }) => kind === "read-index-reply"), "the last one");
      const received = new Map(b.messages.map((message) => [message.kind, message]));
      for (const message of sent) expect(received.get(message.kind)).toEqual(message);
    });

    test("send() delivers each message only to its recipient", async () => {
      const [a, b, c] = [await open("a"), await open("b"), await open("c")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      await sendUntilReceived(a, c, heartbeat("a", "c", 0));
      b.messages.length = 0;
      c.messages.length = 0;
      a.transport.send([heartbeat("a", "b", 5), heartbeat("a", "c", 6), heartbeat("a", "b", 7)]);
      const commits = (recorder: RecordingPeer) =>
        recorder.messages.flatMap((message) =>
          message.kind === "heartbeat" && message.commit > 0 ? [message.commit] : [],
        );
      await until(() => commits(b).length === 2 && commits(c).length === 1, "three heartbeats");
      expect(commits(b).sort()).toEqual([5, 7]);
      expect(commits(c)).toEqual([6]);
      expect(a.messages).toEqual([]);
    });

    test("send() to an unknown peer does nothing", async () => {
      const a = await open("a");
      const b = await open("b");
      a.transport.send([heartbeat("a", "nobody", 1)]);
      await sendUntilReceived(a, b, heartbeat("a", "b", 1));
      expect(a.closed).toEqual([]);
    });

    test("a received entry does not change when the sender's bytes do", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      b.messages.length = 0;
      a.transport.send([append("a", "b", [entry(1, 34_000), entry(2, 10)])]);
      await until(() => b.messages.length > 0, "the append");
      a.transport.send([append("a", "b", [{ ...entry(1, 34_000), term: 2 }])]);
      await until(() => b.messages.length > 1, "the second append");
      expect(b.messages[0]).toEqual(append("a", "b", [entry(1, 34_000), entry(2, 10)]));
    });

    test("a snapshot arrives intact, and its sender is notified once", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      const snapshot = makeSnapshot(9, 3 * 1024 * 1024 + 17);
      a.transport.send([snapshotMessage("a", "b", snapshot)]);
      await until(() => a.snapshots.length > 0, "the snapshot result");
      const received = b.messages.find(({ kind }) => kind === "snapshot");
      expectSameSnapshot(received, snapshotMessage("a", "b", snapshot));
      await sendUntilReceived(b, a, heartbeat("b", "a", 0));
      expect(a.snapshots).toEqual([{ peer: "b", ok: true }]);
    });

    test("an empty snapshot arrives", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      a.transport.send([snapshotMessage("a", "b", makeSnapshot(1, 0))]);
      await until(() => a.snapshots.length > 0, "the snapshot result");
      expect(b.messages.at(-1)).toEqual(snapshotMessage("a", "b", makeSnapshot(1, 0)));
    });

    test("a snapshot for a peer that is gone fails", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      await fixture?.crash("b");
      await until(() => a.closed.length > 0, "the close notification");
      a.transport.send([snapshotMessage("a", "b", makeSnapshot(9, 1000))]);
      await until(() => a.snapshots.length > 0, "the snapshot result");
      expect(a.snapshots).toEqual([{ peer: "b", ok: false }]);
    });

    test("onClosed() reports a peer that crashed", async () => {
      const [a, b, c] = [await open("a"), await open("b"), await open("c")];
      for (const [from, to] of [
        [a, b],
        [c, b],
        [a, c],
      ] as const) {
        const ids = new Map([
          [a, "a"],
          [b, "b"],
          [c, "c"],
        ]);
        await sendUntilReceived(from, to, heartbeat(ids.get(from) ?? "", ids.get(to) ?? "", 0));
      }
      a.closed.length = 0;
      c.closed.length = 0;
      await fixture?.crash("b");
      await until(() => a.closed.includes("b") && c.closed.includes("b"), "the close notification");
      expect([...a.closed, ...c.closed]).toEqual(["b", "b"]);
    });

    test("a restarted peer is reachable again in both directions", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      await fixture?.crash("b");
      await until(() => a.closed.length > 0, "the close notification");
      const restarted = await open("b");
      await sendUntilReceived(a, restarted, heartbeat("a", "b", 2));
      await sendUntilReceived(restarted, a, heartbeat("b", "a", 3));
      expect(a.messages.at(-1)).toEqual(heartbeat("b", "a", 3));
    });

    test("an unsubscribed listener is not called", async () => {
      const [a, b] = [await open("a"), await open("b")];
      await sendUntilReceived(a, b, heartbeat("a", "b", 0));
      const stop = b.transport.onMessage(() => {
        throw new Error("must not be called any more");
      });
      stop();
      const receivedCount = b.messages.length;
      a.transport.send([heartbeat("a", "b", 1)]);
      await sendUntilReceived(b, a, heartbeat("b", "a", 1));
      expect(b.messages.length).toBe(receivedCount);
    });
  });
}

function listenTo(transport: Transport): RecordingPeer {
  const recorder: RecordingPeer = { transport, messages: [], closed: [], snapshots: [] };
  transport.onMessage((message) => recorder.messages.push(message));
  transport.onClosed((peer) => recorder.closed.push(peer));
  transport.onSnapshotSent((peer, ok) => recorder.snapshots.push({ peer, ok }));
  return recorder;
}

/** Returns one message of each kind. */
export function messagesOfEveryKind(from: PeerId, to: PeerId): readonly Message[] {
  const envelope = { from, to, term: 7 };
  return [
    append(from, to, [entry(1, 3), entry(2, 34_000), entry(3, 0)]),
    { ...envelope, kind: "append-reply", index: 9, rejected: true, hintIndex: 8, hintTerm: 1 },
    { ...envelope, kind: "heartbeat", commit: 3, readId: 11 },
    { ...envelope, kind: "heartbeat-reply", readId: null },
    { ...envelope, kind: "vote", lastIndex: 2 ** 32, lastTerm: 6, transfer: false },
    { ...envelope, kind: "prevote", lastIndex: 9, lastTerm: 6, transfer: true },
    { ...envelope, kind: "vote-reply", granted: true },
    { ...envelope, kind: "prevote-reply", granted: false, committed: { index: 3, term: 2 } },
    { ...envelope, kind: "timeout-now" },
    { ...envelope, kind: "propose", entries: [{ kind: "normal", data: new Uint8Array([1]) }] },
    { ...envelope, kind: "read-index", readId: 12 },
    { ...envelope, kind: "read-index-reply", readId: 12, index: 9 },
  ];
}

export function heartbeat(from: PeerId, to: PeerId, commit: number): Message {
  return { kind: "heartbeat", from, to, term: 1, commit, readId: null };
}

export function append(from: PeerId, to: PeerId, entries: readonly Entry[]): Message {
  const prevIndex = (entries[0]?.index ?? 1) - 1;
  return { kind: "append", from, to, term: 7, prevIndex, prevTerm: 0, entries, commit: 0 };
}

export function entry(index: number, bytes: number): Entry {
  return { index, term: 1, kind: "normal", data: new Uint8Array(bytes).fill(index) };
}

/**
 * Creates a snapshot whose bytes depend on their position, so that misplaced chunks are detected.
 */
export function makeSnapshot(index: number, bytes: number): Snapshot {
  const data = new Uint8Array(bytes);
  for (let at = 0; at < bytes; at += 1) data[at] = (at * 31 + (at >>> 8) * 7 + index) & 0xff;
  const membership = {
    voters: ["a", "b"],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  return { index, term: 3, membership, data };
}

export function snapshotMessage(from: PeerId, to: PeerId, snapshot: Snapshot): Message {
  return { kind: "snapshot", from, to, term: 7, snapshot };
}

/**
 * Compares two snapshot messages. It replaces toEqual, which takes half a minute for megabytes of
 * data.
 */
export function expectSameSnapshot(received: Message | undefined, expected: Message): void {
  if (received?.kind !== "snapshot" || expected.kind !== "snapshot") {
    throw new Error(`expected two snapshot messages, got ${received?.kind} and ${expected.kind}`);
  }
  const withoutData = (message: typeof received) => ({
    ...message,
    snapshot: { ...message.snapshot, data: message.snapshot.data.byteLength },
  });
  expect(withoutData(received)).toEqual(withoutData(expected));
  const { data } = expected.snapshot;
  expect(received.snapshot.data.findIndex((byte, at) => byte !== data[at])).toBe(-1);
}
