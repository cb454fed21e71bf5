/** How the leader reacts to the refusals of a receiver, and what it tells Alertmanager. */
import { expect, test } from "vitest";
import { aDescription, aNode, aService, aStatus, aTask } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import type { AlertMessage, ReceiverSpec } from "../model/alert.ts";
import { RefusalError } from "../model/refusal.ts";
import { TestLeader } from "./testing/leader.ts";

function start(refuse: (text: string) => RefusalError | null, spec: Partial<ReceiverSpec> = {}) {
  const attempts: number[] = [];
  const accepted: AlertMessage[] = [];
  const leader: TestLeader = new TestLeader(async ({ message }) => {
    attempts.push(leader.swarm.now);
    const refusal = refuse(JSON.stringify(message));
    if (refusal !== null) throw refusal;
    accepted.push(message);
  }, spec);
  const kill = (hostname: string) => {
    const description = aDescription({ hostname });
    leader.swarm.commit(
      insertRow("nodes", aNode(`id${attempts.length}`, { state: "down", description })),
    );
  };
  const listSummaries = () => accepted.flatMap(({ entries }) => entries.map((one) => one.Summary));
  const listWaits = () =>
    attempts.slice(1).map((at, index) => (at - (attempts[index] ?? 0)) / 1_000);
  return { leader, attempts, accepted, kill, listSummaries, listWaits };
}

test.for(["content", "forbidden"] as const)(
  "a message that is refused as %s is replaced by a short one, and delays no other",
  async (kind) => {
    const { leader, kill, listSummaries, attempts } = start((text) =>
      text.includes("casino") ? new RefusalError(kind, "spam") : null,
    );
    kill("casino");
    await leader.pass(2);
    kill("w2");
    await leader.pass(2);
    expect(listSummaries()).toEqual([
      expect.stringMatching(
        /^The alert \w+ \(SwarmNodeDown\) is open; its full message was refused$/,
      ),
      "Node w2 is down",
    ]);
    expect(attempts).toHaveLength(3);
  },
);

test("a message whose short form is refused too is given up, and repeated after a success", async () => {
  let isBroken = true;
  const { leader, kill, listSummaries, attempts } = start(() =>
    isBroken ? new RefusalError("content", "no such chat") : null,
  );
  kill("w2");
  await leader.pass(5);
  const receiver = leader.swarm.store.view().table("alertReceivers").get("r");
  expect(receiver).toMatchObject({ pending: null, failure: { error: "no such chat" } });
  expect(attempts).toHaveLength(2);
  isBroken = false;
  kill("w3");
  await leader.pass(3);
  expect(listSummaries()).toEqual(["Node w3 is down", "Node w2 is down"]);
});

test.for<[RefusalError, number, number[]]>([
  [new RefusalError("temporary", "busy"), 5, [4, 8, 16, 32, 60, 60]],
  [new RefusalError("temporary", "slow down", 300_000), 15, [300, 300]],
  [new RefusalError("login", "wrong password"), 150, [60, 240, 960, 3_600, 3_600]],
])("after the refusal %s, the attempts are spread out", async ([refusal, minutes, waits]) => {
  const { leader, kill, listWaits } = start(() => refusal);
  kill("w2");
  await leader.pass(minutes);
  expect(listWaits()).toEqual(waits);
});

test("a test that succeeds ends the wait after a failed login", async () => {
  let isWrong = true;
  const { leader, kill, listSummaries } = start(() =>
    isWrong ? new RefusalError("login", "no") : null,
  );
  kill("w2");
  await leader.pass(8);
  isWrong = false;
  leader.swarm.set("alertReceivers", "r", { deliveredAt: leader.swarm.now, failure: null });
  await leader.pass(0.1);
  expect(listSummaries()).toEqual(["Node w2 is down"]);
});

test("Alertmanager is reminded of an open alert, and each rule that it was told of ends", async () => {
  const { leader, accepted, listWaits } = start(() => null, { format: "alertmanager" });
  const { swarm } = leader;
  swarm.set("nodes", "w1", { state: "down" });
  await leader.pass(2);
  const { index } = swarm.store.view();
  await leader.pass(2);
  expect(swarm.store.view().index).toBe(index);
  const task = { serviceId: "s", slot: 1, nodeId: "w1", status: aStatus({ state: "running" }) };
  swarm.commit(insertRow("services", aService("s")), insertRow("tasks", aTask("t", task)));
  await leader.pass(3);
  swarm.set("nodes", "w1", { state: "ready" });
  await leader.pass(10);
  const lines = accepted.flatMap(({ entries }) => entries.map((one) => `${one.State} ${one.Rule}`));
  expect(lines.filter((line, at) => line !== lines[at - 1])).toEqual([
    "firing SwarmNodeDown",
    "resolved SwarmNodeDown",
    "firing SwarmNodeOutage",
    "resolved SwarmNodeOutage",
  ]);
  // The last message also waits for further alerts.
  expect(Math.max(...listWaits().slice(0, -1))).toBe(30);
});
