import { describe, expect, test } from "vitest";
import { arrivingMsMax } from "../../../manager/dispatcher/limits.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import {
  type Pair,
  sendHeartbeats,
  setUp,
  status,
} from "../../../manager/testing/dispatcher-fixture.ts";
import { createTestProposer } from "../../../manager/testing/proposer.ts";
import { testTask } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Labels } from "../../../model/stored.ts";
import {
  aDescription,
  aNetwork,
  aNode,
  aService,
  aServiceSpec,
  aStatus,
  aTask,
  aTaskSpec,
} from "../../../model/testing/rows.ts";
import { findRequiredFeature } from "../../../scheduler/required-feature.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import type { ActionGroup } from "../../../store/types.ts";
import { stackLabel } from "../../access/model/user.ts";
import { controlFeatures } from "../../control-features.ts";
import { allowFromRules, parsePolicyPort } from "../model/allow-from.ts";
import { checkNetworkPolicy, checkServicePolicy } from "./checks.ts";
import { explainReach } from "./reach.ts";
import { withCurrentPolicy } from "./tasks.ts";

const allowFrom = "shoal.allow-from";
const stackPolicy = { "shoal.policy": "stack" };

function network(labels: Labels) {
  const row = aNetwork("net");
  return { ...row, spec: { ...row.spec, labels } };
}
function service(name: string, labels: Labels, target = "net") {
  const task = aTaskSpec({ networks: [{ target, aliases: [] }] });
  return aService(name, { spec: aServiceSpec(name, { labels, task }) });
}
function viewWith(...actions: ActionGroup) {
  const store = createStore(controlFeatures);
  createTestProposer(store, createTestClock()).commit(actions);
  return store.view();
}

test.each([
  "web,",
  "web:0",
  "web:65536",
  "web:http",
  "web:80/icmp",
  "web:80:81",
  "*",
  "sh*",
  "a b",
])("the label value %s is invalid", (value) => expect(allowFromRules.parse(value)).toBeUndefined());

test.each([
  // The client, its stack, the label of shop_web, whether the network has a policy, and the port.
  ["blog_web", "blog", null, false, "80", true],
  ["blog_web", "blog", null, true, "80", false],
  ["shop_api", "shop", null, true, "80", true],
  ["shop_api", null, null, true, "80", false],
  ["shop_api", "shop", "", true, "80", true],
  ["shop_api", "shop", "", false, "80", false],
  ["shop_web", "shop", "", false, "80", true],
  ["blog_web", "blog", "a, blog_web", true, "53/udp", true],
  ["blog_web", "blog", "blog_web:80", false, "80/tcp", true],
  ["blog_web", "blog", "blog_web:80", false, "80/udp", false],
  ["blog_web", "blog", "blog_web:80", false, "81", false],
  ["blog_web", "blog", "blog_web:80", false, "", true],
  ["blog_web", "blog", "blog_web:80,blog_*:81", false, "81", true],
  ["blog_web", null, "blog_*", false, "80", true],
  ["blog_x_web", "blog_x", "blog_*", false, "80", false],
  ["Blog_web", "Blog", "blog_*,blog_web", false, "80", false],
])(
  "%s of stack %s, label %s, network policy %s, port %s: %s",
  (name, stack, label, isStack, port, expected) => {
    const view = viewWith(insertRow("networks", network(isStack ? stackPolicy : {})));
    const source = service(name, stack === null ? {} : { [stackLabel]: stack });
    const target = service("shop_web", {
      [stackLabel]: "shop",
      ...(label !== null && { [allowFrom]: label }),
    });
    const result = explainReach(view, { source, target, port: parsePolicyPort(port) ?? null });
    expect(result.isAllowed).toBe(expected);
  },
);

describe("a policy that would not be enforced", () => {
  const oldNode = aNode("old", {
    description: aDescription({ hostname: "old", featureLevel: featureLevels.secrets }),
  });
  const task = aTask("t", {
    serviceId: "web",
    nodeId: "old",
    status: aStatus({ state: "running" }),
  });
  const labeled = service("web", { [allowFrom]: "api" });

  test("is refused while a task runs on a node with an earlier release", () => {
    const worker = { ...oldNode, role: "worker" as const, manager: null };
    const view = viewWith(insertRow("nodes", worker), insertRow("tasks", task));
    expect(() => checkServicePolicy(view, labeled.spec, service("web", {}))).toThrow(
      "service web has a task on node old, which runs an earlier release",
    );
  });

  test("is refused on the host network, on the ingress network and with an unknown value", () => {
    const view = createStore(controlFeatures).view();
    const onHost = service("web", { [allowFrom]: "api" }, "host");
    expect(() => checkServicePolicy(view, onHost.spec, null)).toThrow("uses the host network");
    const ingress = { ...network(stackPolicy).spec, ingress: true };
    expect(() => checkNetworkPolicy(view, ingress)).toThrow("not supported on the ingress network");
    const unknown = network({ "shoal.policy": "deny" }).spec;
    expect(() => checkNetworkPolicy(view, unknown)).toThrow("expected stack");
  });

  test.each([
    [{}, {}, undefined],
    [{ [allowFrom]: "" }, {}, featureLevels.accessControl],
    [{}, stackPolicy, featureLevels.accessControl],
  ])(
    "a pending task with service labels %j and network labels %j needs level %s",
    (labels, networkLabels, level) => {
      const row = service("web", labels);
      const view = viewWith(
        insertRow("services", row),
        insertRow("networks", network(networkLabels)),
      );
      const pending = withCurrentPolicy(view, { ...task, spec: row.spec.task });
      expect(findRequiredFeature(pending)?.level).toBe(level);
    },
  );
});

describe("the dispatcher", () => {
  const sentTask = (pair: Pair, taskId: string) =>
    pair.sent
      .flatMap((item) =>
        item.kind === "assign-all"
          ? item.set.tasks
          : item.kind === "assign-diff"
            ? item.put.tasks
            : [],
      )
      .findLast(({ id }) => id === taskId);

  /** Runs a server on n1, and then assigns a client to n2. */
  async function assignClient(labels: Labels) {
    const fixture = setUp();
    const server = service("server", labels);
    const insertTask = (
      row: typeof server,
      nodeId: string,
      host: number,
      state: "running" | "assigned",
    ) => {
      const attachment = {
        networkId: "net",
        address: `10.0.1.${host}`,
        prefixLength: 24,
        mac: "",
        aliases: [],
      };
      const task = testTask(row.id, row, { nodeId, attachments: [attachment] });
      return insertRow("tasks", { ...task, serviceLabels: {}, status: status(state) });
    };
    fixture.proposer.commit([
      insertRow("networks", network({})),
      insertRow("services", server),
      insertTask(server, "n1", 2, "running"),
    ]);
    const [n1, n2] = [fixture.connect("n1"), fixture.connect("n2")];
    await fixture.clock.advance(10);
    fixture.proposer.commit([insertTask(service("client", {}), "n2", 3, "assigned")]);
    await fixture.clock.advance(10);
    return { ...fixture, n1, n2 };
  }

  test("does not delay a task if no policy applies", async () => {
    expect(sentTask((await assignClient({})).n2, "client")?.desired).toBe("running");
  });

  test("starts a client once the node of a protected task has applied its address", async () => {
    const { n1, n2, clock } = await assignClient({ [allowFrom]: "client" });
    expect(sentTask(n2, "client")?.desired).toBe("ready");
    const revisions = n1.sent.flatMap((item) => ("revision" in item ? item.revision : []));
    n1.deliver({ kind: "applied", revision: Math.max(...revisions) });
    await clock.advance(10);
    expect(sentTask(n2, "client")?.desired).toBe("running");
  });

  test("starts a client after the deadline if that node does not respond", async () => {
    const fixture = await assignClient({ [allowFrom]: "client" });
    await sendHeartbeats(fixture, [fixture.n1, fixture.n2], arrivingMsMax + 1_000);
    expect(sentTask(fixture.n2, "client")?.desired).toBe("running");
  });

  test("keeps the policy of a removed service while its task stops", async () => {
    const fixture = await assignClient({ [allowFrom]: "client" });
    const { n1, proposer, store, task } = fixture;
    const rows = [...store.view().table("services").by("name", "server")];
    proposer.commit(rows.map((row) => removeRow("services", row)));
    proposer.commit([updateRow("tasks", task("server"), { desired: "remove" })]);
    await sendHeartbeats(fixture, [n1, fixture.n2], 3_000);
    expect(sentTask(n1, "server")).toMatchObject({
      desired: "remove",
      policy: { allowFrom: "client" },
    });
  });
});
