// Checks that a leader sends assignments only after a quorum has confirmed it. The test controls
// the confirmation.
import { expect, test } from "vitest";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { createTestChannel } from "../testing/channel.ts";
import { settle } from "../testing/clock.ts";
import { Confirmations } from "./confirmations.ts";

type Event = "confirmed" | "no majority" | "deposed" | "hung up";

test.each<[readonly Event[], readonly string[]]>([
  [[], []],
  [["confirmed"], ["accepted"]],
  [["confirmed", "deposed"], ["accepted"]],
  [["no majority"], ["refused"]],
  [["deposed", "confirmed"], ["refused"]],
  [["deposed", "no majority"], ["refused"]],
  [["hung up", "confirmed", "deposed"], []],
])("a connection after %j is %j", async (events, expected) => {
  const told: string[] = [];
  const channel = createTestChannel<ToAgent, ToManager>();
  let answer = (_isConfirmed: boolean): void => {};
  const confirmations = new Confirmations({
    linearize: () =>
      new Promise((resolve, reject) => {
        answer = (isConfirmed) => (isConfirmed ? resolve() : reject(new Error("no majority")));
      }),
    refuse: () => told.push("refused"),
  });
  confirmations.add(channel.channel, () => told.push("accepted"));
  for (const event of events) {
    if (event === "deposed") confirmations.refuseAll();
    else if (event === "hung up") channel.hangUp();
    else answer(event === "confirmed");
    await settle();
  }
  expect(told).toEqual(expected);
});
