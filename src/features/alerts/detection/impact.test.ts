/** What alerts say about the services that are down, how they end, and what they advise. */
import { describe, expect, test } from "vitest";
import { currentLevel } from "../../../model/feature-level.ts";
import type { Node, NodeCondition } from "../../../model/node.ts";
import type { Labels } from "../../../model/stored.ts";
import {
  aDescription,
  aMount,
  aNode,
  aService,
  aServiceSpec,
  aStatus,
  aTask,
  aTaskSpec,
  instant,
} from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import type { HttpHost } from "../../http/model/host.ts";
import { testCopy } from "../../volumes/control/testing/volume-fixture.ts";
import { type ManagedVolume, newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { backup, dayMs, Swarm, withConditions } from "./testing/swarm.ts";

const inStack = (name: string) => ({ "com.docker.stack.namespace": name });

/** Its task runs on w1, or waits for the volume "data" if it mounts that. */
function addService(swarm: Swarm, name: string, labels: Labels, mountsData = false): void {
  const mounts = mountsData ? [aMount({ kind: "volume", source: "data" })] : [];
  const task = aTaskSpec({ container: { ...aTaskSpec().container, mounts } });
  const status = aStatus(
    mountsData ? { state: "pending", error: "it waits" } : { state: "running" },
  );
  const slot = { serviceId: name, slot: 1, spec: task, nodeId: mountsData ? null : "w1", status };
  swarm.commit(
    insertRow("services", aService(name, { spec: aServiceSpec(name, { task, labels }) })),
    insertRow("tasks", aTask(`${name}1`, slot)),
  );
}

function addVolume(swarm: Swarm, changes: Partial<ManagedVolume> = {}): void {
  const fields = { id: "v", name: "data", copyId: "c", state: "ready", nodeId: "w1" } as const;
  const volume = newManagedVolume({ ...fields, nodeName: "w1", labels: {}, ...changes });
  swarm.commit(insertRow("volumes", volume));
}

/** The certificate's times are in days from now. */
function addSite(swarm: Swarm, from = -1, until = 80): void {
  const [notBefore, notAfter] = [swarm.now + from * dayMs, swarm.now + until * dayMs];
  const certificate = { notBefore, notAfter } as HttpHost["certificate"];
  const host = { id: "h", name: "shop.test", stack: "", renewalRequestedAt: null, issuance: null };
  swarm.commit(insertRow("httpHosts", { ...host, source: { kind: "internal" }, certificate }));
  addService(swarm, "web", { "shoal.http": "shop.test:80" });
}

const describeNode = (hostname: string, fields: object) => ({
  description: aDescription({ hostname, featureLevel: currentLevel, ...fields }),
});
const asManager = (raftId: string) => ({ manager: { raftId } as Node["manager"] });
const failingProxy = { httpProxy: { isServing: false, problem: "port 80 is in use" } };
const site = { Service: "web", Sites: ["shop.test"], IsUnreachable: true };

describe("the services that are down", () => {
  test("are named by a missing volume and by their own alert, but only to their stack", () => {
    const swarm = new Swarm({ stacks: ["shop"] });
    addVolume(swarm, { state: "missing", problem: "it is gone", stack: "shop" });
    addService(swarm, "shop_db", { ...inStack("shop"), "shoal.http": "shop.test:80" }, true);
    addService(swarm, "blog_db", inStack("blog"), true);
    swarm.pass(6);
    const Down = [{ Service: "shop_db", Volumes: ["data"], Sites: ["shop.test"] }];
    expect(swarm.sent.find(({ Rule }) => Rule === "VolumeLost")).toMatchObject({ Down });
    expect(swarm.sent.at(-1)).toMatchObject({ Rule: "SwarmServiceDown", Down });
    expect(JSON.stringify(swarm.sent)).not.toContain("blog");
    expect(swarm.open.find(({ Rule }) => Rule === "VolumeLost")?.Down).toHaveLength(2);
  });

  test.for([
    ["has expired", -90, -1, [site]],
    ["is not valid yet", 100, 190, [site]],
    ["expires soon", -90, 1, []],
  ] as const)("are named if a certificate %s", ([, from, until, Down]) => {
    const swarm = new Swarm();
    addSite(swarm, from, until);
    swarm.pass(16);
    expect(swarm.sent).toMatchObject([{ Rule: "CertificateExpiresSoon", Down }]);
  });

  test.for([
    ["HttpProxyNotServing", "ready"],
    ["SwarmNodeOutage", "down"],
  ] as const)("are named by %s of the last entry node", ([Rule, state]) => {
    const swarm = new Swarm();
    addSite(swarm);
    swarm.commit(insertRow("nodes", aNode("e1", { state, ...describeNode("e1", failingProxy) })));
    swarm.pass(3);
    expect(swarm.sent).toMatchObject([{ Rule, Down: [site] }]);
  });

  test("repeat no message if they are silenced, and leave the list when they run again", () => {
    const swarm = new Swarm();
    addVolume(swarm);
    swarm.set("nodes", "w1", { state: "down" });
    addService(swarm, "db", {}, true);
    swarm.pass(2);
    const silence = { kind: "service", name: "old", stack: "", comment: "" } as const;
    addService(swarm, "old", {}, true);
    swarm.commit(insertRow("alertSilences", { id: "q", ...silence, until: instant(200 * dayMs) }));
    swarm.pass(2);
    expect(swarm.headlines).toEqual(["firing SwarmNodeOutage"]);
    swarm.set("tasks", "db1", { status: aStatus({ state: "running" }) });
    swarm.pass(0.5);
    expect(swarm.open).toMatchObject([{ Down: [{ Service: "old" }] }]);
  });
});

describe("the end of an alert", () => {
  const policy = { "shoal.backup": "restic" };
  const overdue = { labels: policy, backup: { ...backup, overdueAt: instant(1) } };
  const snapshot = { time: instant(100 * dayMs + 600_000) };
  const last = { snapshot, warning: null } as NonNullable<typeof backup.last>;

  test.for<[Partial<ManagedVolume>, Partial<ManagedVolume>, string]>([
    [{ labels: { "shoal.volume.standby": "1m" } }, { labels: {} }, "has no standby copy anymore"],
    [overdue, { labels: {} }, "is not backed up anymore"],
    [
      overdue,
      { labels: { ...policy, "shoal.backup.schedule": "off" }, backup },
      "no backup schedule",
    ],
    [overdue, { backup }, "none has succeeded since"],
    [overdue, { backup: { ...backup, last } }, "work again"],
    [{ state: "missing" }, { state: "ready", lineage: "new" }, "does not have its former data"],
    [{ state: "missing" }, { state: "ready" }, "can be used again$"],
  ])("of a volume (%#) tells a recovery from a removed check", ([before, after, summary]) => {
    const swarm = new Swarm();
    const data = btoa("RESTIC_REPOSITORY=/srv/repository\nRESTIC_PASSWORD=password\n");
    const spec = { name: "restic", labels: {}, templating: null, data };
    swarm.commit(insertRow("secrets", { id: "x", spec }));
    addVolume(swarm, before);
    swarm.pass(14);
    swarm.set("volumes", "v", after);
    swarm.pass(6);
    expect(swarm.sent).toMatchObject([
      { State: "firing" },
      { State: "resolved", Summary: expect.stringMatching(summary) },
    ]);
  });

  const inodes = withConditions({ kind: "inodes", effect: "block", message: "none free" });
  const drained = { state: "down", spec: { ...aNode("w1").spec, availability: "drain" } } as const;

  test.for<[Partial<Node>, Partial<Node>, string]>([
    [describeNode("w1", failingProxy), describeNode("w1", {}), "does not run the HTTP proxy"],
    [describeNode("w1", failingProxy), drained, "is still down, but is not in use"],
    [inodes, drained, "is still down, but is not in use"],
  ])("of a node (%#) says that nothing is checked anymore", ([before, after, summary]) => {
    const swarm = new Swarm();
    swarm.set("nodes", "w1", before);
    swarm.pass(3);
    swarm.set("nodes", "w1", after);
    swarm.pass(6);
    expect(swarm.sent[1]?.Summary).toContain(summary);
  });

  test("is not decided by a clock that the swarm doubts, which also expires nothing", () => {
    const swarm = new Swarm();
    addSite(swarm, -90, -1);
    const silence = { kind: "node", name: "w1", stack: "", comment: "" } as const;
    swarm.commit(insertRow("alertSilences", { id: "q", ...silence, until: instant(101 * dayMs) }));
    swarm.pass(16);
    swarm.facts = { ...swarm.facts, isClockDoubted: true };
    for (const days of [-50, 150]) {
      swarm.now = instant(swarm.now + days * dayMs);
      swarm.pass(10);
    }
    expect(swarm.headlines.join()).not.toContain("resolved");
    expect(swarm.store.view().table("alertSilences").size).toBe(1);
  });
});

describe("a manager with a sick disk", () => {
  test.for<[NodeCondition, string]>([
    [{ kind: "read-only-disk", effect: "block", message: "no writes" }, "replace the disk"],
    [{ kind: "slow-disk", effect: "avoid", message: "10 s" }, "Check the disk's health"],
    [{ kind: "disk-full", effect: "block", message: "0 B free" }, "shoal node df"],
  ])("raises one critical alert with the remedy for %j", ([condition, remedy]) => {
    const swarm = new Swarm();
    const [cluster] = swarm.store.view().table("clusters").all();
    const labels = { "shoal.alert.delay": "10s" };
    if (cluster) swarm.set("clusters", cluster.id, { spec: { ...cluster.spec, labels } });
    swarm.set("nodes", "w1", asManager("r1"));
    const healthy = swarm.facts;
    const disks = new Map([["r1", "failed" as const]]);
    swarm.facts = { ...healthy, lostPeers: new Set(["r1"]), voterCount: 3, disks };
    swarm.pass(1 / 3, 2_000);
    swarm.set("nodes", "w1", withConditions(condition));
    swarm.pass(3, 2_000);
    swarm.facts = healthy;
    swarm.set("nodes", "w1", withConditions());
    swarm.pass(6);
    expect(swarm.sent).toMatchObject([
      {
        Severity: "critical",
        Summary: "Manager w1 cannot write to its disk",
        Cause: expect.stringMatching(`^${condition.kind}: .*2 of 3 managers work`),
        Advice: expect.stringContaining(remedy),
      },
      { Summary: "Manager w1 can write to its disk again" },
    ]);
    expect(swarm.sent[0]?.Advice).not.toMatch(/demote|unlock/);
  });

  test("on which the quorum depends raises an alert that updates are refused", () => {
    const swarm = new Swarm();
    swarm.set("nodes", "w1", asManager("r1"));
    swarm.commit(
      insertRow(
        "nodes",
        aNode("m2", { state: "down", ...describeNode("m2", {}), ...asManager("r2") }),
      ),
    );
    const facts = { ...swarm.facts, lostPeers: new Set(["r2"]), voterCount: 3 };
    swarm.facts = { ...facts, disks: new Map([["r1", "full"]]), writeMode: "restricted" };
    swarm.pass(2);
    swarm.facts = facts;
    swarm.pass(6);
    expect(swarm.sent.filter(({ Rule }) => Rule === "SwarmStateRestricted")).toMatchObject([
      {
        Cause: expect.stringMatching(/full disk of w1; deployments, updates.* are refused/),
        Advice: expect.stringMatching(/^Bring back m2, or free space on w1/),
      },
      { Summary: "The swarm accepts updates again" },
    ]);
  });
});

test("a silence is removed with its subject", () => {
  const swarm = new Swarm();
  const silence = { stack: "", comment: "", until: instant(200 * dayMs), kind: "node" } as const;
  swarm.commit(
    ...["w1", "gone"].map((id) => insertRow("alertSilences", { id, name: id, ...silence })),
  );
  swarm.pass(0.5);
  expect([...swarm.store.view().table("alertSilences").all()]).toMatchObject([{ id: "w1" }]);
});

test("a dead node is to be removed only after its volumes are recovered", () => {
  const swarm = new Swarm();
  const copy = {
    role: "standby",
    nodeId: "w2",
    copyId: "s",
    order: { epoch: 0, generation: 1, index: 1 },
    takenAt: swarm.now,
  } as const;
  addVolume(swarm, { copies: [copy] });
  swarm.commit(insertRow("nodes", aNode("w2", { state: "ready", ...describeNode("w2", {}) })));
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(1.5);
  expect(swarm.sent[0]?.Advice).toContain('"shoal volume promote data"');
  expect(swarm.sent[0]?.Advice).not.toContain("node rm");
  swarm.set("volumes", "v", { nodeId: "w2", copies: [] });
  swarm.pass(1 / 30, 2_000);
  expect(swarm.open[0]?.Advice).toMatch(/^[^"]*"shoal node rm w1"\.$/);
});

test("the commands in a cause are offered only while they apply", () => {
  const swarm = new Swarm();
  const copies = [testCopy("standby", "w2", "spare")];
  swarm.commit(insertRow("nodes", aNode("w2", { state: "ready" })));
  addVolume(swarm, { state: "missing", problem: "it is gone", copies });
  swarm.pass(6);
  expect(swarm.open[0]?.Cause).toContain('"shoal volume promote data"');
  swarm.set("volumes", "v", { copies: [] });
  swarm.pass(1 / 6);
  expect(swarm.open[0]?.Cause).toMatch(/run "shoal volume forget data"/);
  swarm.set("volumes", "v", { state: "ready", problem: null });
  swarm.pass(0.5);
  expect(swarm.open).toMatchObject([{ State: "recovering", Cause: expect.stringMatching(/gone/) }]);
  expect(swarm.open[0]?.Cause).not.toContain("shoal volume");
  swarm.pass(10);
  expect(swarm.sent.at(-1)).toMatchObject({ State: "resolved" });
  expect(swarm.sent.at(-1)?.Cause).not.toContain("shoal volume");
});
