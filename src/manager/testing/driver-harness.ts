/**
 * A test harness for the Raft driver. Its core returns scripted Readys and records its calls, and
 * the test controls when saves complete and when each event loop iteration ends.
 */
import { after } from "../../lib/clock.ts";
import type {
  Entry,
  Membership,
  Message,
  PeerId,
  RaftCore,
  RaftStatus,
  Ready,
  Role,
  Snapshot,
  Storage,
  StorageAck,
  Transport,
} from "../../raft/types.ts";
import { tickMs } from "../limits.ts";
import { createRaftDriver, type RaftDriver } from "../raft-driver.ts";
import { createTestClock, settle, type TestClock } from "./clock.ts";

export const membership: Membership = {
  voters: ["a", "b", "c"],
  outgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};
export const emptyReady: Ready = {
  leader: "a",
  role: "leader",
  hardState: null,
  entries: [],
  snapshot: null,
  messages: [],
  messagesAfterAppend: [],
  toSelf: [],
  save: null,
  mustSync: false,
  committed: [],
  reads: [],
};

export function entry(index: number, bytes = 1, term = 1): Entry {
  return { index, term, kind: "normal", data: new Uint8Array(bytes) };
}
export function entries(from: number, lastIndex: number, bytes = 1): Entry[] {
  return Array.from({ length: lastIndex - from + 1 }, (_, index) => entry(from + index, bytes));
}
export function storageAck(lastIndex: number): StorageAck {
  return { term: 1, lastIndex, lastTerm: 1, snapshotIndex: null };
}
/** Returns a Ready that saves these entries, with an acknowledgement that waits for the save. */
export function readyWithSave(list: readonly Entry[], overrides: Partial<Ready> = {}): Ready {
  const last = list.at(-1)?.index ?? 0;
  return {
    ...emptyReady,
    entries: list,
    mustSync: true,
    save: storageAck(last),
    messagesAfterAppend: [reply(last)],
    ...overrides,
  };
}
export function reply(index: number): Message {
  return {
    kind: "append-reply",
    from: "a",
    to: "b",
    term: 1,
    index,
    rejected: false,
    hintIndex: 0,
    hintTerm: 0,
  };
}
export function append(list: readonly Entry[], commit = 0): Message {
  return {
    kind: "append",
    from: "a",
    to: "b",
    term: 1,
    prevIndex: 0,
    prevTerm: 0,
    entries: list,
    commit,
  };
}
export function snapshotAt(index: number): Snapshot {
  return { index, term: 1, membership, data: new Uint8Array(0) };
}

/** A driver with fake dependencies, and an ordered record of everything that it did. */
export class DriverHarness {
  readonly events: string[] = [];
  readonly clock: TestClock = createTestClock();
  readonly readys: Ready[] = [];
  readonly saves: {
    readonly change: Pick<Ready, "hardState" | "entries" | "snapshot">;
    readonly end: (error?: Error) => void;
  }[] = [];
  readonly driver: RaftDriver;
  status: RaftStatus = {
    id: "a",
    role: "leader" as Role,
    term: 1,
    leader: "a",
    commit: 0,
    applied: 0,
    lastIndex: 0,
    firstIndex: 1,
    membership,
    transferee: null,
    progress: [],
  };
  compactionError: Error | null = null;
  /** The value that deferredThrough() returns. */
  deferred: number | null = null;
  /** The value that saveNow() returns, or the error that it throws. */
  saveNowResult: boolean | Error = false;
  /** How late the driver's timers fire. */
  lateMs = 0;
  receive: (message: Message) => void = () => {};
  closed: (peer: PeerId) => void = () => {};
  snapshotSent: (peer: PeerId, ok: boolean) => void = () => {};
  #turn: (() => void)[] = [];

  constructor() {
    const { events } = this;
    const unused = (): never => {
      throw new Error("the driver must not call this method");
    };
    const core: RaftCore = {
      tickHeartbeat: () => {},
      tick: () => events.push("tick"),
      step: (message) => events.push(`step ${message.kind}`),
      campaign: () => events.push("campaign"),
      propose: unused,
      proposeMembership: unused,
      readIndex: unused,
      transferLeadership: unused,
      peerUnreachable: (id) => events.push(`unreachable ${id}`),
      snapshotSent: (id, ok) => events.push(`snapshot sent ${id} ${ok}`),
      compact: (snapshot, keepFrom) => events.push(`core compact ${snapshot.index} ${keepFrom}`),
      hasReady: () => this.readys.length > 0,
      ready: () => this.readys.shift() ?? emptyReady,
      advance: unused,
      storageAcked: (saved) => events.push(`saved ${saved.snapshotIndex ?? saved.lastIndex}`),
      applied: (index) => events.push(`applied ${index}`),
      forgetLeader: unused,
      setCampaignPolicy: unused,
      deferredThrough: () => this.deferred,
      sendDeferred: () => {
        events.push("send deferred");
        this.deferred = null;
      },
      status: () => this.status,
    };
    const storage: Storage = {
      load: unused,
      save: (change) =>
        new Promise((resolve, reject) => {
          events.push(`save ${change.entries.map(({ index }) => index).join(" ")}`.trim());
          const end = (error?: Error): void => (error === undefined ? resolve() : reject(error));
          this.saves.push({ change, end });
        }),
      saveNow: ({ entries: list }) => {
        if (this.saveNowResult === false) return false;
        events.push(`save now ${list.map(({ index }) => index).join(" ")}`.trim());
        if (this.saveNowResult !== true) throw this.saveNowResult;
        return true;
      },
      compact: async (snapshot) => {
        events.push(`compact ${snapshot.index}`);
        if (this.compactionError !== null) throw this.compactionError;
      },
      close: async () => {},
    };
    const listen = <F>(set: (listener: F | null) => void, listener: F): (() => void) => {
      set(listener);
      return () => set(null);
    };
    const transport: Transport = {
      send: (messages) => {
        for (const message of messages) events.push(`send ${describe(message)}`);
      },
      onMessage: (receive) =>
        listen((listener) => {
          this.receive = listener ?? (() => {});
        }, receive),
      onClosed: (closed) =>
        listen((listener) => {
          this.closed = listener ?? (() => {});
        }, closed),
      onSnapshotSent: (sent) =>
        listen((listener) => {
          this.snapshotSent = listener ?? (() => {});
        }, sent),
      setPeers: () => {},
    };
    this.driver = createRaftDriver({
      core,
      storage,
      transport,
      clock: {
        now: () => after(this.clock.now(), this.lateMs),
        wakeAt: (index, callback) => this.clock.wakeAt(after(index, -this.lateMs), callback),
      },
      tickMs,
      machine: {
        apply: (list) => events.push(`apply ${list[0]?.index}-${list.at(-1)?.index}`),
        install: (snapshot) => events.push(`install ${snapshot.index}`),
        reads: (readIds) => events.push(`reads ${readIds.join(" ")}`),
        onTurnEnd: () => {},
      },
      endOfTurn: (work) => this.#turn.push(work),
      onFatal: (error) => events.push(`fatal ${error.message}`),
    });
  }

  /**
   * Runs the current event loop iteration to its end, and returns the events since the last call.
   */
  async turn(...readys: readonly Ready[]): Promise<string[]> {
    this.readys.push(...readys);
    this.driver.wake();
    for (const work of this.#turn.splice(0)) work();
    await settle();
    return this.takeEvents();
  }

  async completeSaves(...saves: readonly number[]): Promise<string[]> {
    for (const index of saves) this.saves[index]?.end();
    await settle();
    return this.takeEvents();
  }

  takeEvents(): string[] {
    return this.events.splice(0);
  }

  async started(): Promise<this> {
    this.driver.start();
    await this.turn();
    return this;
  }
}

function describe(message: Message): string {
  if (message.kind === "append") return `append ${message.entries.length} commit ${message.commit}`;
  return message.kind === "append-reply" ? `reply ${message.index}` : message.kind;
}
