// Checks that only nodes with an encrypted network receive the secrets, and that they receive them
// before the network.
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { type Pair, service, setUp, status } from "../testing/dispatcher-fixture.ts";
import { testTask } from "../testing/rows.ts";

const secret = { number: 1, secret: "5f".repeat(32) };

/**
 * Summarizes the network-related messages in order, as whether each has secrets or which networks
 * it adds.
 */
function told(pair: Pair): readonly (string | boolean)[] {
  return pair.sent.flatMap((message): readonly (string | boolean)[] => {
    if (message.kind === "membership") return [message.networkSecrets !== undefined];
    if (message.kind !== "assign-diff") return [];
    return message.put.networks.map(({ id }) => id);
  });
}

test("nodes receive the secrets before an encrypted network, and only while they have one", async () => {
  const t = setUp();
  const plain = aNetwork("enc");
  const spec = { ...plain.spec, driverOptions: { encrypted: "" } };
  t.proposer.commit([insertRow("networks", { ...plain, spec })]);
  const [n1, n2] = [t.connect("n1"), t.connect("n2")];
  const [cluster] = t.store.view().table("clusters").all();
  if (cluster === undefined) throw new Error("no cluster");
  const networkSecrets = {
    secrets: [secret],
    sending: 1,
    changedAt: 1 as InstantMs,
    removals: { 1: 0 },
  };
  t.proposer.commit([updateRow("clusters", cluster, { networkSecrets })]);
  await t.clock.advance(50);
  expect(told(n1)).not.toContain(true);
  n1.sent.length = 0;
  const address = { address: "10.0.1.2", prefixLength: 24, mac: "02:42:0a:00:01:02" };
  const attachments = [{ networkId: "enc", ...address, aliases: [] }];
  const task = testTask("a", service, { nodeId: "n1", attachments });
  t.proposer.commit([insertRow("tasks", { ...task, status: status("running") })]);
  await t.clock.advance(50);
  expect(told(n1)).toEqual([true, "enc"]);
  t.proposer.commit([removeRow("tasks", t.task("a"))]);
  await t.clock.advance(50);
  expect(told(n1)).toEqual([true, "enc", false]);
  expect(JSON.stringify(n2.sent)).not.toContain(secret.secret);
});
