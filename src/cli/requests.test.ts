/**
 * Checks that commands send the same requests as the Docker CLI. Both CLIs run the same arguments
 * against the same engine, and all mutating requests are compared. The recordings in shared/data
 * are also compared if they are available.
 */

import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { ServiceSpecJson } from "../specs/engine-types.ts";
import { Flags } from "./flag.ts";
import { createSpec } from "./service-spec.ts";
import { updateSpec } from "./service-update.ts";
import { dockerMajorVersion } from "./testing/docker-command.ts";
import { FixtureEngine, type RecordedRequest, type Routes } from "./testing/fixture-engine.ts";
import { leaderNode, networkId, swarmRoutes, webService } from "./testing/swarm-fixture.ts";

const routes: Routes = {
  ...swarmRoutes,
  "POST /services/create": { status: 201, json: { ID: webService.ID, Warnings: null } },
  [`POST /services/${webService.ID}/update`]: { json: { Warnings: null } },
  "DELETE /services/web": { json: undefined },
  "POST /networks/create": { status: 201, json: { Id: networkId, Warning: "" } },
  "DELETE /networks/web-net": { status: 204, json: undefined },
  "DELETE /nodes/m9": { json: undefined },
  [`POST /nodes/${leaderNode.ID}/update`]: { json: undefined },
  "POST /swarm/init": { json: leaderNode.ID },
  "POST /swarm/join": { json: undefined },
  "POST /swarm/leave": { json: undefined },
  "POST /swarm/update": { json: undefined },
  "DELETE /images/busybox:latest": {
    json: [{ Untagged: "busybox:latest" }, { Deleted: "sha256:1" }],
  },
};

const cases: readonly string[] = [
  "service create -d --name web busybox",
  "service create -d --name web --replicas 3 --network web-net -e A=b -e C=d --label x=y --container-label q=r busybox sleep 1000 --not-a-flag",
  "service create --detach --mode global --constraint node.role==worker --placement-pref spread=node.labels.zone --hostname h --user 1:2 --workdir /w --group g busybox",
  "service create -d --limit-cpu 0.5 --limit-memory 64m --limit-pids 9 --reserve-cpu .25 --reserve-memory 1.5g --replicas-max-per-node 2 busybox",
  "service create -d --restart-condition on-failure --restart-delay 3s --restart-max-attempts 4 --restart-window 1m busybox",
  "service create -d --restart-max-attempts 4 busybox",
  "service create -d --update-parallelism 2 --update-delay 10s --update-failure-action rollback --update-monitor 2s --update-max-failure-ratio .2 --update-order start-first --rollback-parallelism 0 --rollback-order start-first busybox",
  "service create -d --update-delay 0s busybox",
  "service create -d --mount type=bind,src=/a,dst=/b,ro --mount type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=1770 --mount type=volume,source=v,target=/v busybox",
  "service create -d --stop-grace-period 3s --stop-signal SIGINT --read-only --tty --init --entrypoint /bin/sh --cap-add net_admin --cap-drop ALL --sysctl net.ipv4.ip_forward=1 --ulimit nofile=10:20 busybox -c x",
  "service create -d --dns 1.1.1.1 --dns-search s --dns-option ndots:1 --host h:1.2.3.4 --endpoint-mode dnsrr --log-driver json-file --log-opt max-size=1m busybox",
  "service create -d -p 8080:80 --publish published=9000,target=90,protocol=udp,mode=host --health-cmd true --health-interval 5s --health-retries 2 busybox",
  "service create -d --no-healthcheck --isolation default --oom-score-adj 100 --with-registry-auth=false busybox",
  "service create -d --network name=web-net,alias=a,alias=b busybox",
  "service update -d --image busybox:2 web",
  "service update -d --replicas 4 --env-add C=d --env-rm A --label-add n=m --label-rm a web",
  "service update -d --args x\\ y --force --limit-memory 32m --constraint-rm node.role==manager --constraint-add node.role==worker web",
  "service update -d --mount-rm /b --mount-add type=tmpfs,dst=/t --network-rm web-net --update-parallelism 3 web",
  "service update -d --publish-rm 80 --publish-add 81:81 --restart-condition none --stop-grace-period 1s --hostname z web",
  "service update -d --placement-pref-rm spread=node.labels.zone --placement-pref-add spread=node.labels.rack --host-add a:1.2.3.4 --dns-add 8.8.8.8 --group-add q web",
  "service update -d --container-label-add l=1 --read-only --rollback-monitor 3s --cap-add sys_time --ulimit-add nproc=5 --sysctl-add a.b=1 web",
  "service update -d --rollback web",
  "service rollback -d web",
  "service scale -d web=5",
  "service rm web",
  "network create -d overlay --attachable web-net",
  "network create -d overlay --subnet 10.9.0.0/24 --gateway 10.9.0.1 --ip-range 10.9.0.128/25 --label a=b -o encrypted=true --internal web-net",
  "network create web-net",
  "node update --label-add a=b --availability drain m10",
  "node update --label-rm zone --role worker m10",
  "node demote m10",
  "node promote m10",
  "node rm --force m9",
  "swarm init",
  "swarm init --advertise-addr 10.99.0.1 --default-addr-pool 10.20.0.0/16 --default-addr-pool-mask-length 26 --task-history-limit 3 --dispatcher-heartbeat 2s --snapshot-interval 99 --max-snapshots 1 --cert-expiry 48h --availability drain --data-path-port 4790",
  "swarm join --token SWMTKN-1-a-b --advertise-addr 10.0.0.9 10.0.0.1:2377",
  "swarm join-token --rotate -q worker",
  "swarm update --task-history-limit 7 --autolock=false",
  "swarm update --external-ca protocol=cfssl,url=https://ca.test/sign",
  "swarm ca --rotate --detach --cert-expiry 48h",
  "swarm leave --force",
  "rmi busybox:latest",
];

const hasDocker = dockerMajorVersion() === 28;

let engine: FixtureEngine;
beforeEach(async () => {
  engine = await FixtureEngine.open(routes);
});
afterEach(async () => {
  await engine.close();
});

describe.skipIf(!hasDocker)(
  "requests compared with Docker CLI 28 (skipped if it is not on PATH)",
  () => {
    it.for(cases)("%s", async (text) => {
      const words = text.split(/(?<!\\) /).map((word) => word.replace("\\ ", " "));
      const theirs = await docker(words);
      const asked = writes(engine.requests);
      const ours = await engine.run(...words);
      expect(writes(engine.requests).slice(asked.length)).toEqual(asked);
      expect({ code: ours.code, out: ours.out }).toEqual(theirs);
    });
  },
);

const noIds = { network: new Map(), secret: new Map(), config: new Map() };
const recordings = join(
  process.env["SHOAL_SHARED"] ?? join(import.meta.dirname, "../../../shared"),
  "data/engine-api/recordings",
);
describe.skipIf(!existsSync(recordings))(
  "recorded requests (skipped if shared/data is not next to the checkout)",
  () => {
    it("service create sends the recorded request, except for the platforms that Docker fetched from the registry", () => {
      const flags = new Flags({
        name: ["web"],
        replicas: ["2"],
        env: ["A=b"],
        mount: ["type=volume,source=v1,target=/v"],
        "health-cmd": ["true"],
        "limit-memory": ["64m"],
        constraint: ["node.role==manager"],
        "update-parallelism": ["1"],
        publish: ["8080:80"],
      });
      const recorded = body("svc-create", "/services/create") as {
        TaskTemplate: { ContainerSpec: { Image: string }; Placement: { Platforms?: unknown } };
      };
      delete recorded.TaskTemplate.Placement.Platforms;
      const image = recorded.TaskTemplate.ContainerSpec.Image;
      const context = { ids: noIds, env: {} };
      expect(createSpec(image, ["sleep", "1000"], flags, context)).toEqual(recorded);
    });

    it("service update sets the swap, which the Docker CLI has from version 29", () => {
      const update = (values: Record<string, string[]>, spec: ServiceSpecJson = webService.Spec) =>
        updateSpec(spec, new Flags(values), { ids: noIds, env: {} });
      const first = update({ "memory-swap": ["1m"], "memory-swappiness": ["0"] });
      expect(first.TaskTemplate.Resources).toMatchObject({
        SwapBytes: 1024 ** 2,
        MemorySwappiness: 0,
      });
      const second = update({ "memory-swap": ["-1"] }, first);
      expect(second.TaskTemplate.Resources).toMatchObject({ SwapBytes: -1, MemorySwappiness: 0 });
    });

    it("service update modifies the spec that the daemon returned", () => {
      const lines = exchanges("svc-update");
      const got = lines.find(({ m, u }) => m === "GET" && u.includes("/services/web"));
      const spec = (JSON.parse(got?.rb ?? "{}") as typeof webService).Spec;
      const flags = new Flags({ "env-add": ["C=d"] });
      const context = { ids: noIds, env: {} };
      expect(updateSpec(spec, flags, context)).toEqual(body("svc-update", "/update"));
    });
  },
);

it("explain calls Shoal's own endpoint and shows one line per task, plus the nodes with --verbose", async () => {
  await engine.close();
  engine = await FixtureEngine.open({
    "GET /nodes": { json: [] },
    "GET /shoal/v1/services/web/explain": {
      json: {
        Tasks: [
          {
            TaskID: "t2",
            TaskName: "web.2.t2",
            State: "pending",
            DesiredState: "running",
            NodeID: null,
            NodeName: null,
            Reason: "no node fits",
            Since: new Date(Date.now() - 65_000).toISOString(),
            Nodes: [
              {
                NodeID: "n1",
                NodeName: "m10",
                Fits: false,
                Filter: "constraint",
                Reason: "node.role==worker does not hold",
              },
            ],
          },
          {
            TaskID: "t1",
            TaskName: "web.1.t1",
            State: "running",
            DesiredState: "running",
            NodeID: "n1",
            NodeName: "m10",
            Reason: "fewest tasks of web",
            Since: new Date(Date.now() - 7_200_000).toISOString(),
            Nodes: [],
          },
        ],
      },
    },
  });
  const plain = await engine.run("service", "explain", "web");
  expect(plain).toEqual({
    code: 0,
    err: "",
    out: [
      "NAME      STATE     NODE      SINCE                WHY",
      "web.1     Running   m10       2 hours ago          fewest tasks of web",
      "web.2     Pending   -         about a minute ago   no node fits",
      "",
    ].join("\n"),
  });
  const verbose = await engine.run("service", "explain", "--verbose", "web");
  expect(verbose.out).toContain("constraint   node.role==worker does not hold");
});

it("rebalance shows the moves and, without --dry-run, waits until they finish", async () => {
  await engine.close();
  const moves = [{ TaskID: "t", TaskName: "web.3", From: "m1", To: "m2", Reason: "m2 is empty" }];
  const path = "/shoal/v1/placement/rebalance";
  engine = await FixtureEngine.open({
    [`GET ${path}`]: { json: { Moves: [], Moving: 0, Asked: false } },
    [`POST ${path}`]: { json: { Moves: moves, Moving: 0, Asked: true } },
  });
  expect((await engine.run("service", "rebalance", "--dry-run")).out).toBe("Nothing to move\n");
  expect((await engine.run("service", "rebalance", "web")).out).toBe(
    [
      "TASK      FROM      TO        WHY",
      "web.3     m1        m2        m2 is empty",
      "All tasks have moved",
      "",
    ].join("\n"),
  );
});

it("lists join tokens with their uses and remaining lifetime", async () => {
  await engine.close();
  const token = {
    ID: "abc",
    Role: "worker",
    State: "usable",
    Uses: 1,
    UsesMax: 3,
    Labels: { a: "b" },
    CreatedAt: new Date(Date.now() - 65_000).toISOString(),
    Availability: "drain",
    ExpiresAt: new Date(Date.now() + 7_230_000).toISOString(),
  };
  engine = await FixtureEngine.open({ "GET /shoal/v1/swarm/join-tokens": { json: [token] } });
  const { out } = await engine.run("swarm", "join-token", "ls");
  expect(out.split("\n")[1]?.split(/ {3,}/)).toEqual([
    "abc",
    "worker",
    "usable",
    "1/3",
    "in 2 hours",
    "About a minute ago",
    "a=b",
    "drain",
  ]);
});

it("network doctor shows failed checks and reports them in its exit code", async () => {
  const check = (Check: string, Problem: string | null, Advice: string | null) => {
    return { Node: "m1", Peer: "w1", Check, Problem, Advice };
  };
  const checks = [check("tcp 2377", null, null), check("udp 4789", "lost", "open it")];
  await engine.close();
  engine = await FixtureEngine.open({
    "GET /shoal/v1/networks/doctor": (query) => ({
      json: { Checks: query.get("network") === "front" ? checks : checks.slice(0, 1) },
    }),
  });
  expect(await engine.run("network", "doctor", "front")).toEqual({
    code: 1,
    err: "",
    out: [
      "NODE      PEER      CHECK      RESULT    WHAT TO DO",
      "m1        w1        udp 4789   lost      open it",
      "2 checks on 1 node, 1 failed",
      "",
    ].join("\n"),
  });
  expect(await engine.run("network", "doctor")).toEqual({
    code: 0,
    err: "",
    out: "1 check on 1 node, 0 failed\n",
  });
});

it("rejects an unsupported option and names it before sending any request", async () => {
  const refused = await engine.run("service", "create", "--credential-spec", "file://a", "busybox");
  expect(refused).toMatchObject({ code: 125, out: "" });
  expect(refused.err).toContain(
    '"--credential-spec" flag: credential specs apply only to Windows containers',
  );
  expect(engine.requests).toEqual([]);
});

function writes(asked: readonly RecordedRequest[]): RecordedRequest[] {
  return asked
    .filter(({ method }) => method !== "GET" && method !== "HEAD")
    .filter(({ path }) => !path.endsWith("/review"))
    .map(({ method, path, body: sent }) => ({
      method,
      path: path.replace("noprune=1&", ""),
      body: sent,
    }));
}

function docker(words: readonly string[]): Promise<{ code: number; out: string }> {
  return new Promise((resolve) => {
    const env = { PATH: process.env["PATH"] ?? "", DOCKER_HOST: engine.host, HOME: "/nonexistent" };
    execFile("docker", [...words], { env, encoding: "utf8" }, (error, out) => {
      resolve({ code: error === null ? 0 : Number(error.code), out });
    });
  });
}

function exchanges(name: string): { m: string; u: string; b: string; rb: string }[] {
  return readFileSync(join(recordings, `${name}.jsonl`), "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { m: string; u: string; b: string; rb: string });
}
function body(name: string, path: string): unknown {
  const found = exchanges(name).find(({ m, u }) => m === "POST" && u.includes(path));
  return JSON.parse(found?.b ?? "null");
}
