/** Applies the rules to rows, and lets time pass. sim/alerts.sim.ts covers whole swarms. */
import { expect, test } from "vitest";
import type { Node } from "../../../model/node.ts";
import { nodeBlockedError } from "../../../model/task-reason.ts";
import {
  aMount,
  aNode,
  aService,
  aServiceSpec,
  aStatus,
  aTask,
  aTaskSpec,
  instant,
} from "../../../model/testing/rows.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import type { Tables } from "../../../store/types.ts";
import type { HttpHost } from "../../http/model/host.ts";
import { toUpgradeLabels, upgradeConfigName } from "../../maintenance/model/upgrade.ts";
import { type ManagedVolume, newManagedVolume } from "../../volumes/model/managed-volume.ts";
import { backup, dayMs, Swarm, withConditions } from "./testing/swarm.ts";

const dayMinutes = 24 * 60;

test("a disk that fills up is sent again when it blocks the node, and is not resolved by a crash", () => {
  const swarm = new Swarm();
  swarm.set(
    "nodes",
    "w1",
    withConditions({ kind: "disk-low", effect: "warn", message: "1 GB free" }),
  );
  swarm.pass(3);
  swarm.set(
    "nodes",
    "w1",
    withConditions({ kind: "disk-full", effect: "block", message: "0 B free" }),
  );
  swarm.pass(3);
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(10);
  expect(swarm.headlines).toEqual([
    "firing SwarmNodeCondition",
    "firing SwarmNodeBlocked",
    "firing SwarmNodeDown",
  ]);
  expect(swarm.sent[1]).toMatchObject({
    ID: swarm.sent[0]?.ID,
    Cause: "disk-full: 0 B free",
    Advice: expect.stringContaining("shoal node df"),
  });
});

test.for<[string, Partial<Node>]>([
  ["SwarmNodeBlocked", withConditions({ kind: "inodes", effect: "block", message: "none free" })],
  ["SwarmNodeOutage", { state: "down" }],
])(
  "%s names a sleeping service that cannot wake, and again when it is asked to",
  ([Rule, node]) => {
    const swarm = new Swarm();
    const labels = { "shoal.volume": "follow" };
    const mount = aMount({ kind: "volume", source: "notes" });
    const task = aTaskSpec({ container: { ...aTaskSpec().container, mounts: [mount] } });
    const sleep = { id: "z", phase: "asleep", since: swarm.now, specVersion: 1 } as const;
    const slot = { serviceId: "s", slot: 1, spec: task };
    const stopped = { desired: "shutdown", status: aStatus({ state: "shutdown" }) } as const;
    const volume = { id: "v", name: "notes", copyId: "c", state: "ready", nodeId: "w1" } as const;
    swarm.commit(
      insertRow("volumes", newManagedVolume({ ...volume, labels })),
      insertRow(
        "services",
        aService("s", { spec: aServiceSpec("nap", { task }), specVersion: 1, sleep }),
      ),
      insertRow("tasks", aTask("t1", { ...slot, ...stopped, nodeId: "w1", stopReason: "sleep" })),
    );
    swarm.set("nodes", "w1", node);
    swarm.pass(3);
    swarm.set("services", "s", { sleep: null });
    const status = aStatus({ state: "pending", ...nodeBlockedError("w1 cannot start tasks") });
    swarm.commit(insertRow("tasks", aTask("t2", { ...slot, nodeId: null, status })));
    swarm.pass(10);
    expect(swarm.sent).toMatchObject(
      [true, false].map((IsAsleep) => ({
        Rule,
        Severity: "critical",
        Down: [{ Service: "nap", Volumes: ["notes"], IsAsleep }],
      })),
    );
  },
);

test("an open alert is repeated once a day, and writes nothing in between", () => {
  const swarm = new Swarm();
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(2.5 * dayMinutes, 600_000);
  expect(swarm.headlines).toEqual([
    "firing SwarmNodeDown",
    "still SwarmNodeDown",
    "still SwarmNodeDown",
  ]);
  expect(swarm.writeCount).toBe(1);
  swarm.set("nodes", "w1", { state: "ready" });
  swarm.pass(8 * dayMinutes, 3_600_000);
  expect([swarm.headlines.at(-1), swarm.store.view().table("alerts").size]).toEqual([
    "resolved SwarmNodeDown",
    0,
  ]);
});

test("a trouble that comes and goes every few seconds writes nothing more", () => {
  const swarm = new Swarm();
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(2);
  for (let round = 0; round < 100; round++) {
    swarm.set("nodes", "w1", { state: round % 2 === 0 ? "ready" : "down" });
    swarm.pass(0.1, 2_000);
  }
  expect([swarm.writeCount, swarm.sent.length]).toEqual([1, 1]);
});

test.for([3_600_000, -3_600_000])(
  "a clock that jumps by %d ms opens no alert early, and keeps none open",
  (jumpMs) => {
    const swarm = new Swarm();
    swarm.set("nodes", "w1", { state: "down" });
    swarm.pass(0.5);
    swarm.now = instant(swarm.now + jumpMs);
    swarm.pass(0.5);
    expect(swarm.sent).toEqual([]);
    swarm.pass(1);
    swarm.set("nodes", "w1", { state: "ready" });
    swarm.pass(1);
    swarm.now = instant(swarm.now + jumpMs);
    swarm.pass(5);
    expect(swarm.headlines).toEqual(["firing SwarmNodeDown", "resolved SwarmNodeDown"]);
  },
);

test.for<[string, Partial<Node>, number]>([
  ["is shut down", { hostShutdown: true }, 1],
  ["is drained", { spec: { ...aNode("w1").spec, availability: "drain" } }, 0],
  ["has left", { silence: { elapsedMs: 0, isMassOutage: false, hasLeft: true } }, 0],
])("a worker that %s is not reported for 10 minutes", ([, changes, count]) => {
  const swarm = new Swarm();
  swarm.set("nodes", "w1", { state: "down", ...changes });
  swarm.pass(10);
  expect(swarm.sent).toEqual([]);
  swarm.pass(1);
  expect(swarm.sent).toHaveLength(count);
});

test("the alert about a stopped upgrade ends soon after its abort", () => {
  const swarm = new Swarm();
  const node = { id: "w1", hostname: "w1", shortfalls: {}, isDone: false };
  const labels = toUpgradeLabels({
    version: "9.0.0",
    runId: null,
    heartbeat: 1,
    node,
    failure: "full",
  });
  const spec = { name: upgradeConfigName, labels, templating: null, data: "" };
  swarm.commit(insertRow("configs", { id: "c", spec }));
  swarm.pass(1);
  swarm.commit(
    removeRow("configs", swarm.store.view().table("configs").get("c") as Tables["configs"]),
  );
  swarm.pass(0.5);
  expect(swarm.headlines).toEqual([
    "firing SwarmMaintenanceStopped",
    "resolved SwarmMaintenanceStopped",
  ]);
});

test("an alert that is sent after its trouble has stopped says so, and advises no repair", () => {
  const swarm = new Swarm();
  swarm.isReceiverUp = false;
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(2);
  swarm.set("nodes", "w1", { state: "ready" });
  swarm.pass(1);
  swarm.isReceiverUp = true;
  swarm.pass(1);
  expect(swarm.sent).toMatchObject([
    { State: "firing", Advice: expect.stringMatching(/^The trouble has stopped for now/) },
  ]);
});

test("the advice to roll a paused update back is withdrawn when the next update begins", () => {
  const swarm = new Swarm();
  const spec = aServiceSpec("web", { mode: { kind: "replicated", replicas: 0 } });
  const paused = {
    state: "paused",
    startedAt: instant(0),
    completedAt: null,
    message: "",
  } as const;
  const service = aService("s", { spec, previousSpec: spec, specVersion: 1, updateStatus: paused });
  swarm.commit(insertRow("services", service));
  swarm.pass(6);
  const listAdvice = () =>
    [...swarm.store.view().table("alerts").all()].map(({ advice }) => advice);
  expect(listAdvice()).toEqual([expect.stringContaining("shoal service rollback web")]);
  swarm.set("services", "s", { specVersion: 2, updateStatus: { ...paused, state: "updating" } });
  swarm.pass(0.2);
  expect(listAdvice()).toEqual([expect.stringMatching(/^The service has been changed since/)]);
});

test("a receiver that was down hears of the trouble that came and went", () => {
  const swarm = new Swarm();
  swarm.isReceiverUp = false;
  swarm.set("nodes", "w1", { state: "down" });
  swarm.pass(2);
  swarm.set("nodes", "w1", { state: "ready" });
  swarm.pass(10);
  swarm.isReceiverUp = true;
  swarm.pass(1);
  expect(swarm.headlines).toEqual(["resolved SwarmNodeDown"]);
});

test("an error is one line, without the values of variables and secrets", () => {
  const swarm = new Swarm();
  const file = { id: "x", name: "x", file: { name: "x", uid: "0", gid: "0", mode: 0o444 } };
  const container = {
    ...aTaskSpec().container,
    env: ["TOKEN=hunter22", "PORT=8080"],
    secrets: [file],
  };
  const task = aTaskSpec({ container });
  const error = "probe of :8080 says\r\nBcc: hunter22 s3cret-line \u202e postgres://app:pw@db";
  swarm.commit(
    insertRow("secrets", {
      id: "x",
      spec: { name: "x", labels: {}, templating: null, data: btoa("KEY='s3cret-line'\n") },
    }),
    insertRow("services", aService("s", { spec: aServiceSpec("web", { task }) })),
    insertRow(
      "tasks",
      aTask("t", { serviceId: "s", spec: task, status: aStatus({ state: "pending", error }) }),
    ),
  );
  swarm.pass(6);
  expect(swarm.sent).toMatchObject([
    {
      Cause: expect.stringMatching(
        /^probe of :8080 says Bcc: \[hidden\] \[hidden\] +postgres:\/\/\[hidden\]@db \(/,
      ),
    },
  ]);
});

const failed = (reason: string) => ({
  backup: { ...backup, failure: { jobId: "j", reason, at: instant(0), count: 1, retryAt: null } },
});

test.for<[Partial<ManagedVolume>, string | null, RegExp?]>([
  [{}, null],
  [failed("it was canceled"), null],
  [failed("/srv/repository is locked"), "VolumeBackupFails", /failed: \[hidden\] is locked$/],
  [{ backup: { ...backup, overdueAt: instant(1) } }, "VolumeBackupOverdue"],
  [
    { backup: { ...backup, maintenance: { at: instant(1), hasRun: true, error: "damaged" } } },
    "VolumeBackupCheckFailed",
    /damaged/,
  ],
  [{ state: "missing", problem: "it is gone" }, "VolumeLost", /shoal volume adopt data/],
  [{ nodeId: "removed" }, "VolumeLost", /removed from the swarm/],
  [{ labels: { "shoal.volume.standby": "1m" } }, "VolumeStandbyStale"],
  [
    {
      failures: [1, 2, 3].map(() => ({
        transferId: "t",
        nodeId: "w1",
        reason: "no room",
        at: instant(100 * dayMs),
      })),
    },
    "VolumeMoveStuck",
    /no room/,
  ],
])("a volume with %j raises %s", ([changes, rule, cause = /^/]) => {
  const swarm = new Swarm();
  const data = btoa("RESTIC_REPOSITORY=/srv/repository\nRESTIC_PASSWORD=password\n");
  const fields = { id: "v", name: "data", copyId: "c", state: "ready", nodeId: "w1" } as const;
  swarm.commit(
    insertRow("secrets", { id: "x", spec: { name: "restic", labels: {}, templating: null, data } }),
    insertRow(
      "volumes",
      newManagedVolume({ ...fields, labels: { "shoal.backup": "restic" }, backup, ...changes }),
    ),
  );
  swarm.pass(15);
  expect(swarm.sent).toMatchObject(
    rule === null ? [] : [{ Rule: rule, Cause: expect.stringMatching(cause) }],
  );
});

test.for([
  [90, 29, 0, []],
  [90, 29, 2, ["firing CertificateFailing"]],
  [90, 6, 0, ["firing CertificateExpiresSoon"]],
  [6, 2, 0, []],
  [6, 0.5, 1, ["firing CertificateFailing", "firing CertificateExpiresSoon"]],
] as const)(
  "a certificate for %d days with %d left and %d failures",
  ([days, left, failureCount, headlines]) => {
    const swarm = new Swarm();
    const notAfter = swarm.now + left * dayMs;
    const certificate = { notBefore: notAfter - days * dayMs, notAfter } as HttpHost["certificate"];
    const issuance = { reason: null, failureCount, nextAttemptAt: null };
    const host = { id: "h", name: "shop.test", stack: "shop", renewalRequestedAt: null };
    swarm.commit(
      insertRow("httpHosts", { ...host, source: { kind: "acme-http" }, certificate, issuance }),
    );
    swarm.pass(20);
    expect(swarm.headlines).toEqual(headlines);
  },
);
