import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import { Timeouts } from "../../lib/timeouts.ts";
import type { RaftStatus } from "../../raft/types.ts";
import { updateRow } from "../../store/actions.ts";
import type { RelayBatch } from "../../wire/relay.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { createTestChannel } from "../testing/channel.ts";
import { setUp } from "../testing/dispatcher-fixture.ts";
import { testDescription } from "../testing/rows.ts";
import { routeWaitMs } from "./limits.ts";
import { ManagerSessions } from "./manager-sessions.ts";
import { channelPair } from "./virtual-channel.ts";

const leaderAddress = "192.0.2.1:2377";
const redirect = { kind: "goodbye", reason: "not-leader", leader: leaderAddress };

/**
 * Creates a leader, and a follower whose certificate names `followerId`. In the store, `n2` is a
 * manager and `n1` is a worker.
 */
async function twoManagers({ followerId = "n2", leaderRelays = true } = {}) {
  const t = setUp();
  const create = (id: string): ManagerSessions =>
    new ManagerSessions({
      store: t.store,
      clock: t.clock,
      log: silentLog,
      timeouts: new Timeouts(t.clock),
      raft: {
        status: () => ({ id, leader: "leader", term: 1 }) as RaftStatus,
        linearize: async () => {},
        peersSilentMs: () => 0,
      },
      leaderAddress: () => leaderAddress,
      async dialRelay() {
        if (!leaderRelays) throw failure("not-found", "no such path");
        const [near, far] = channelPair<RelayBatch, RelayBatch>();
        leader.acceptRelay(far, followerId);
        return near;
      },
    });
  const [leader, follower] = [create("leader"), create("follower")];
  leader.startLeading(t.dispatcher);
  follower.refresh();
  await t.clock.advance(10);
  const connect = async (to: ManagerSessions, more: object = { relayable: true }) => {
    const agent = createTestChannel<ToAgent, ToManager>();
    to.acceptSession(agent.channel, { nodeId: "n1", role: "worker", address: "192.0.2.7" });
    agent.deliver({
      kind: "hello",
      version: 1,
      nodeId: "n1",
      description: testDescription(),
      clusterAddress: "0.0.0.0:2377",
      statuses: [],
      ...more,
    });
    await t.clock.advance(100);
    return agent;
  };
  return { t, leader, follower, connect };
}

test("a follower relays a session, and the leader records the address that the follower saw", async () => {
  const { t, follower, connect } = await twoManagers();
  const agent = await connect(follower);
  agent.deliver({ kind: "heartbeat", sequence: 1 });
  await t.clock.advance(10);
  expect(agent.sent.map(({ kind }) => kind)).toEqual([
    "accepted",
    "welcome",
    "membership",
    "assign-all",
    "registered",
    "heartbeat-reply",
  ]);
  expect(t.node("n1").address).toBe("192.0.2.7");
});

test.each([
  ["the agent is of an earlier release", {}, {}],
  ["the leader is of an earlier release", { leaderRelays: false }, { relayable: true }],
  ["the follower's row is a worker's", { followerId: "n1" }, { relayable: true }],
])("a follower redirects the agent when %s", async (_, managers, hello) => {
  const { t, follower, connect } = await twoManagers(managers);
  const agent = await connect(follower, hello);
  expect(agent.sent.at(-1)).toEqual(redirect);
  expect(t.dispatcher.sessions()).toEqual([]);
});

test("a demoted follower's sessions end immediately, and its agents are redirected", async () => {
  const { t, follower, connect } = await twoManagers();
  const agent = await connect(follower);
  t.proposer.commit([updateRow("nodes", t.node("n2"), { manager: null })]);
  expect(t.dispatcher.sessions()).toEqual([]);
  expect(agent.sent.at(-1)).toEqual({ kind: "reopen" });
  agent.deliver({ kind: "hello", relayable: true } as ToManager);
  await t.clock.advance(routeWaitMs);
  follower.refresh();
  expect(agent.sent.at(-1)).toEqual(redirect);
});

test("a leader serves an agent of an earlier release, and redirects it when it steps down", async () => {
  const { leader, connect } = await twoManagers();
  const agent = await connect(leader, {});
  expect(agent.sent[0]?.kind).toBe("welcome");
  leader.stopLeading();
  expect(agent.sent.at(-1)).toEqual(redirect);
});

test("a hello that a follower delayed does not replace the agent's newer session", async () => {
  const { leader, follower, connect } = await twoManagers();
  const newer = await connect(leader, { relayable: true, instance: "a", attempt: 2 });
  const older = await connect(follower, { relayable: true, instance: "a", attempt: 1 });
  expect([newer.closed(), older.closed()]).toEqual([null, "the agent has opened a newer session"]);
});
