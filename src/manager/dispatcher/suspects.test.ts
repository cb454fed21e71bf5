import { expect, test } from "vitest";
import { type Pair, sendHeartbeats, setUp } from "../testing/dispatcher-fixture.ts";

function suspects(pair: Pair): (readonly string[])[] {
  return pair.sent.flatMap((message) => (message.kind === "suspects" ? [message.nodeIds] : []));
}

test("a node is a suspect from one late heartbeat until its next one, and stays Ready", async () => {
  const t = setUp();
  const [late, other] = [t.connect("n1"), t.connect("n2")];
  await sendHeartbeats(t, [other], 1_000);
  expect(suspects(other)).toEqual([]);
  await sendHeartbeats(t, [other], 500);
  expect(suspects(other)).toEqual([["n1"]]);
  await sendHeartbeats(t, [late, other], 500);
  expect(suspects(other)).toEqual([["n1"], []]);
  expect(t.node("n1").state).toBe("ready");
});

test("a node stops being a suspect after it is Down", async () => {
  const t = setUp();
  const [, other] = [t.connect("n1"), t.connect("n2")];
  await sendHeartbeats(t, [other], 3_500);
  expect([t.node("n1").state, suspects(other)]).toEqual(["down", [["n1"]]]);
  await sendHeartbeats(t, [other], 1_000);
  expect(suspects(other)).toEqual([["n1"], []]);
});
