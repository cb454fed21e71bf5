import { expect, test } from "vitest";
import type { NativeCore } from "../../wire/native-core.ts";
import type { PolicyOp } from "../../wire/native-policy.ts";
import { localAttachment } from "../plan/local-network.ts";
import { planNetworks } from "../plan/plan.ts";
import { aLocalNetwork } from "../plan/testing/local-networks.ts";
import { PolicyReconciler } from "./policy-reconciler.ts";

/** Sets up a node with one task on the default bridge. */
function setUp() {
  const bridge = aLocalNetwork({ id: "local" });
  const attachments = [localAttachment(bridge, "172.17.0.2", "02:42:ac:11:00:02")];
  const input = {
    nodeId: "n1",
    localAddress: "192.0.2.1",
    dataPathPort: 4789,
    networks: [],
    peers: [],
    endpoints: [],
    locals: [bridge],
    users: [{ id: "t1", containerId: "c1", attachments, hostPorts: [] }],
  };
  let sent: string[] = [];
  let isFailing = false;
  const call = async (_call: string, { ops: [op] }: { ops: PolicyOp[] }) => {
    const isFilter = op?.op === "policy-put";
    const isRemoval = isFilter
      ? op.interfaces.length === 0
      : op?.op === "tunnel-guard-put" && op.port === null;
    sent.push(`${isRemoval ? "remove" : "put"} ${isFilter ? "filter" : "guard"}`);
    return { failures: [isFailing && isFilter ? { doing: "applying", message: "refused" } : null] };
  };
  const reconciler = new PolicyReconciler({ call } as unknown as NativeCore);
  const apply = async (allowFrom: string | null, fails = false, id = "t1") => {
    [sent, isFailing] = [[], fails];
    const policy = allowFrom === null ? {} : { allowFrom };
    const ended = { id: "t0", serviceId: "s1", serviceName: "web" };
    const tasks = [ended, { ...ended, id, policy }];
    const failures = await reconciler.apply({ ...input, tasks }, planNetworks(input));
    return [...sent, ...[...failures.keys()].map((key) => `failed ${key}`)];
  };
  return { reconciler, apply };
}

test("nothing is sent without a policy, or while it is unchanged", async () => {
  const { reconciler, apply } = setUp();
  reconciler.invalidate(false);
  expect(await apply(null)).toEqual([]);
  expect(await apply("api")).toEqual(["put guard", "put filter"]);
  expect(await apply("api")).toEqual([]);
  expect(await apply(null)).toEqual(["remove filter", "remove guard"]);
  expect(await apply(null)).toEqual([]);
});

test("a new daemon removes the filters of a policy that no longer exists", async () => {
  const { reconciler, apply } = setUp();
  reconciler.invalidate(true);
  expect(await apply(null, true)).toEqual(["remove filter", "failed c1"]);
  expect(await apply(null)).toEqual(["remove filter", "remove guard"]);
});

test("a task that is no longer assigned keeps its filter", async () => {
  const { apply } = setUp();
  await apply("api");
  expect(await apply("api", false, "other")).toEqual(["remove guard"]);
});

test("a filter that failed is reported for its container and sent again", async () => {
  const { reconciler, apply } = setUp();
  expect(await apply("api", true)).toEqual(["put guard", "put filter", "failed c1"]);
  expect(reconciler.warnings).toEqual([expect.stringContaining("applying: refused")]);
  expect(await apply("api")).toEqual(["put filter"]);
  expect(reconciler.warnings).toEqual([]);
});
