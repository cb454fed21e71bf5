/**
 * Verifies HTTP routes on three nodes with real clients: that planned changes fail no request, that
 * canaries get their share and are judged, and that the proxy outlives the daemon and the quorum.
 */
import { createHash, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import * as https from "node:https";
import { connect } from "node:net";
import { join } from "node:path";
import * as tls from "node:tls";
import bcrypt from "bcryptjs";
import { expect, test } from "vitest";
import { healthPath } from "../../src/features/http/model/proxy.ts";
import { isLong, must, run, until } from "../lib/command.ts";
import { HttpSites, requestHttp2 } from "../lib/http-site.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("http", 3, 0);
const sites = new HttpSites(swarm);
const { services } = sites;
const [first = "", second = "", third = ""] = swarm.managers;
const hasChromium = existsSync("/usr/bin/chromium");
const hasCurl = existsSync("/usr/bin/curl");
const address = (index = 0) => sites.addresses[index] ?? "";
const label = (...labels: string[]) => labels.flatMap((text) => ["--label-add", text]);

async function updateEnds(name: string, state: string, message = /./): Promise<string> {
  return await until(
    `the update of ${name} to be ${state}`,
    async () => {
      const status = (await services.inspect(name)).UpdateStatus;
      if (status?.State === state && message.test(status.Message)) return status.Message;
      throw new Error(JSON.stringify(status));
    },
    90_000,
  );
}

/** Fails if `work` fails a request to web.test, or closes a WebSocket of chat.test. */
async function withoutFailures(work: () => Promise<void>): Promise<void> {
  const sockets = await Promise.all(
    sites.addresses.map((item) => sites.openWebSocket(item, "chat.test")),
  );
  const { count, failures } = await swarm.explained(() => sites.underLoad("web.test", work));
  expect(failures).toEqual([]);
  expect(count).toBeGreaterThan(50);
  for (const check of sockets) await check();
}

/** Returns the process IDs of a machine's HAProxy. */
async function proxyPids(machine: string): Promise<number[]> {
  const pids = (await run("pgrep", ["-x", "haproxy"])).out.split("\n").filter(Boolean);
  const cgroups = await Promise.all(
    pids.map((pid) => readFile(`/proc/${pid}/cgroup`, "utf8").catch(() => "")),
  );
  const isOwn = (text = "") =>
    text.includes(`/${machine}/`) && swarm.marks.some((mark) => text.includes(mark));
  return pids.filter((_, index) => isOwn(cgroups[index])).map(Number);
}

test("one label serves a site by HTTPS on every node, with the client's address", async () => {
  const update = ["--update-monitor", "100ms", "--update-parallelism", "1"];
  await swarm.explained(() => sites.create("web", "--replicas", "2", ...update));
  await sites.create("chat", "--constraint", `node.hostname==${first}`);
  await services.settled("web", 2);
  const client = /src (\S+)/.exec(await must("ip", ["route", "get", address()]))?.[1];
  for (const item of sites.addresses)
    expect(await sites.get(item, "web.test")).toMatchObject({ client });
  expect(await services.docker("ps", "--format", "{{.Names}}")).not.toContain("proxy");
});

test("a bad label and another stack's name are refused, and only the proxy reaches a task", async () => {
  const refusal = async (...flags: string[]) =>
    (
      await swarm.dockerRun(first, [
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        ...flags,
        "busybox",
      ])
    ).err;
  expect(await refusal("-l", "shoal.http=x.test:80\nlisten x")).toContain(
    'shoal.http=x.test:80\\nlisten x: in "x.test:80\\nlisten x", only a comma can separate two routes',
  );
  expect(
    await refusal("-l", "shoal.http=web.test/x:80", "-l", "com.docker.stack.namespace=other"),
  ).toContain("web.test belongs to another stack");
  expect(await refusal("-p", "443:443")).toContain("cannot publish port 443");
  const [task] = await swarm.running(first, "web");
  const target = task?.NetworksAttachments?.at(-1)?.Addresses[0]?.replace(/\/.*/, "") ?? "";
  const chat = await services.docker("ps", "-q", "--filter", "name=chat");
  const outcome = await swarm.dockerRun(first, [
    "exec",
    chat,
    "timeout",
    "3",
    "/bin/busybox",
    "wget",
    "-qO-",
    `http://${target}:8000`,
  ]);
  expect(outcome).toMatchObject({
    out: "",
    code: 1,
    err: expect.stringContaining("Connection refused"),
  });
});

test("an update, a drain and a restart of the daemon fail no request", async () => {
  await withoutFailures(async () => {
    await services.update("web", "--env-add", "VERSION=2");
    await updateEnds("web", "completed");
    const slow = [0, 1].map(() => sites.get(address(), "web.test/wait/3000"));
    const names = isLong ? [second, third] : [third];
    const drained = (await swarm.nodes(first)).filter(({ Description }) =>
      names.includes(Description.Hostname),
    );
    for (const { ID } of drained) {
      await services.docker("node", "update", "--availability", "drain", ID);
      await services.until("web", "the tasks to leave", (rows) =>
        rows.every(({ NodeID, Status }) => NodeID !== ID || Status.State !== "running")
          ? true
          : null,
      );
      await services.settled("web", 2);
    }
    expect(await Promise.all(slow)).toMatchObject([{ status: 200 }, { status: 200 }]);
    await until("the health check of the drained node to fail", async () =>
      (await sites.get(address(2), `web.test${healthPath}`)).status === 503 ? true : null,
    );
    for (const { ID } of drained)
      await services.docker("node", "update", "--availability", "active", ID);
    const before = await proxyPids(third);
    await swarm.machine("upgrade", third);
    await swarm.allReady(first);
    expect([before.length, await proxyPids(third)]).toEqual([2, before]);
  });
}, 120_000);

test("a canary at 5% gets 5% of the requests on four connections", async () => {
  await services.update(
    "web",
    "--env-add",
    "VERSION=3",
    ...label("shoal.canary=1", "shoal.canary.traffic=5%", "shoal.canary.header=yes"),
  );
  await updateEnds("web", "updating", /^update held/);
  for (const item of sites.addresses) {
    await until("the header to select the canary", async () =>
      (await sites.get(item, "web.test", { headers: { "x-canary": "yes" } })).version === "3"
        ? true
        : null,
    );
  }
  const agents = [0, 1].map(() => new https.Agent({ keepAlive: true }));
  const sessions = [0, 2].map((index) => sites.connectHttp2(address(index), "web.test"));
  const clients = [
    ...agents.map((agent, index) => () => sites.get(address(index), "web.test", { agent })),
    ...sessions.map((session) => () => requestHttp2(session)),
  ];
  const counts: Record<string, number> = {};
  await Promise.all(
    clients.map(async (send) => {
      for (let index = 0; index < 1_250; index++) {
        const { version = "failed" } = await send();
        counts[version] = (counts[version] ?? 0) + 1;
      }
    }),
  );
  for (const client of [...agents, ...sessions]) client.destroy();
  expect(Object.keys(counts)).toEqual(["2", "3"]);
  expect(Math.abs((counts["3"] ?? 0) - 250)).toBeLessThanOrEqual(3);
}, 120_000);

test("a canary that answers 500 is aborted without an operator", async () => {
  await services.update("web", "--env-add", "STATUS=500", ...label("shoal.canary.promote=1s"));
  await updateEnds("web", "updating", /served 0 of the 20 requests/);
  const agent = new https.Agent({ keepAlive: true });
  const aborted = updateEnds("web", "rollback_completed");
  let isDone = false;
  void aborted.catch(() => {}).finally(() => (isDone = true));
  while (!isDone) await sites.get(address(), "web.test/wait/2", { agent });
  agent.destroy();
  expect(await aborted).toMatch(
    /answered 100% of \d+ requests with a 5xx status, and the other tasks failed 0%/,
  );
  // A canary that a proxy still knows would get all of these requests.
  const headers = { "x-canary": "yes" };
  const answers = sites.addresses.map((item) => sites.get(item, "web.test", { headers }));
  for (const answer of await Promise.all(answers))
    expect(answer).toMatchObject({ status: 200, version: "2" });
}, 120_000);

test.skipIf(!isLong)(
  "a good canary and a blue-green switch are promoted after requests",
  async () => {
    for (const [version, size] of [
      ["4", "1"],
      ["5", "100%"],
    ]) {
      await withoutFailures(async () => {
        const labels = label(
          `shoal.canary=${size}`,
          "shoal.canary.traffic=20%",
          "shoal.canary.promote=1s",
        );
        await services.update("web", "--env-add", `VERSION=${version}`, ...labels);
        await updateEnds("web", "completed");
        await services.settled("web", 2);
      });
      expect(await sites.get(address(), "web.test")).toMatchObject({ version });
    }
  },
  240_000,
);

test.skipIf(!isLong)(
  "100 route changes fail no request, also those that need a reload",
  async () => {
    const line = `ann:${bcrypt.hashSync("secret", 4)}\n`;
    await swarm.dockerRun(first, ["secret", "create", "users", "-"], line);
    await sites.create("other");
    const tasks = await swarm.running(first, "other");
    await withoutFailures(async () => {
      for (let index = 0; index < 100; index++) {
        const auth =
          index % 20 === 10 ? label("shoal.http.auth=users") : ["--label-rm", "shoal.http.auth"];
        await services.update("other", ...label(`shoal.http=other.test/v${index}:8000`), ...auth);
        await sites.served(`other.test/v${index}`, index % 20 === 10 ? 401 : 200);
      }
    });
    expect(await swarm.running(first, "other")).toEqual(tasks);
    await services.remove("other");
  },
  300_000,
);

test.skipIf(!isLong)(
  "an upgrade of all nodes, and a crash of a daemon and its core, fail no request",
  async () => {
    await withoutFailures(async () => {
      await swarm.machine("cluster", "upgrade", swarm.name);
      for (const program of ["shoald", "core"] as const) {
        kill(await pidsOf(swarm.storage, second, program));
        await swarm.answers(second);
        await swarm.allReady(first);
      }
    });
  },
  180_000,
);

test.skipIf(!isLong)(
  "the only task of a service is replaced without a failed request",
  async () => {
    const { failures } = await sites.underLoad("chat.test", async () => {
      await services.update(
        "chat",
        "--env-add",
        "PORT=8001",
        ...label("shoal.http=chat.test:8001"),
      );
      await updateEnds("chat", "completed");
    });
    expect(failures).toEqual([]);
  },
  120_000,
);

test("an update to a wrong port keeps the old task, and says why it waits", async () => {
  const { failures } = await sites.underLoad("chat.test", async () => {
    await services.update(
      "chat",
      "--update-order",
      "start-first",
      ...label("shoal.http=chat.test:81"),
    );
    await services.until("chat", "the reason", (rows) =>
      rows.some(({ Status }) => /not listen on port 81 .*, but on 800/.test(Status.Err ?? ""))
        ? true
        : null,
    );
    await services.docker("service", "rollback", "-d", "chat");
    await services.until("chat", "the new task to stop", (rows) =>
      rows.some(({ Status }) => Status.State === "starting") ? null : true,
    );
  });
  expect(failures).toEqual([]);
});

test("a gRPC client streams in both directions", async () => {
  const session = sites.connectHttp2(address(1), "web.test");
  const stream = session.request({
    ":method": "POST",
    ":path": "/echo.Echo/Chat",
    "content-type": "application/grpc",
    te: "trailers",
  });
  for (let index = 0; index < 50; index++) {
    // A flag, the length, and a message whose field 1 is the index.
    const frame = Buffer.from([0, 0, 0, 0, 2, 8, index]);
    stream.write(frame);
    expect(await once(stream, "data")).toEqual([frame]);
  }
  expect((await once(stream.end(), "trailers"))[0]).toMatchObject({ "grpc-status": "0" });
  session.close();
});

test.skipIf(!isLong || !hasCurl)(
  "curl uploads 1 GB, and an IPv6 client keeps its address",
  async () => {
    const [ca, file] = [join(swarm.storage, "ca.pem"), join(swarm.storage, "upload")];
    await writeFile(ca, sites.ca);
    await must("truncate", ["-s", "1G", file]);
    const curl = async (target: string, ...flags: string[]) => {
      const args = [
        "-sS",
        "--cacert",
        ca,
        "--resolve",
        `web.test:443:${target}`,
        ...flags,
        "https://web.test/x",
      ];
      return JSON.parse(await must("curl", args, { timeoutMs: 200_000 }));
    };
    for (const protocol of ["--http2", "--http1.1"]) {
      expect(await curl(address(), protocol, "-T", file)).toMatchObject({ bytes: 2 ** 30 });
    }
    const bridge = /dev (\S+)/.exec(await must("ip", ["route", "get", address()]))?.[1] ?? "";
    await must("ip", ["address", "add", "fd77:5::1/64", "dev", bridge, "nodad"]);
    await swarm.machine("ssh", first, "ip address add fd77:5::2/64 dev eth0 nodad");
    expect(await curl("[fd77:5::2]")).toMatchObject({ client: "fd77:5::1" });
  },
  420_000,
);

test.skipIf(!isLong || !hasChromium)(
  "Chromium follows the redirect and opens the site",
  async () => {
    const socket = tls.connect({
      host: address(),
      port: 443,
      servername: "web.test",
      ca: sites.ca,
    });
    await once(socket, "secureConnect");
    const key = new X509Certificate(socket.getPeerCertificate().raw).publicKey.export({
      type: "spki",
      format: "der",
    });
    socket.destroy();
    const page = await must("chromium", [
      ...["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-background-networking"],
      `--user-data-dir=${join(swarm.storage, "chromium")}`,
      `--host-resolver-rules=MAP web.test ${address()}, MAP * ~NOTFOUND`,
      // The connection above has verified the chain of this key.
      `--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`,
      ...["--dump-dom", "http://web.test/"],
    ]);
    expect(page).toContain('"version":');
  },
  90_000,
);

test.skipIf(!isLong)(
  "a client that sends its headers slowly gets the status 408",
  async () => {
    const socket = connect(80, address());
    socket.write("GET / HTTP/1.1\r\nHost: web.test\r\n");
    expect(Buffer.concat(await socket.toArray()).toString()).toMatch(/^HTTP\/1.1 408/);
  },
  30_000,
);

test.skipIf(!isLong)(
  "a taken port gets a reason, and the old port serves meanwhile",
  async () => {
    const taker = await services.docker("run", "-d", "-p", "8443:80", "busybox", "sleep", "1d");
    await sites.shoal("swarm", "update", "--https-port", "8443");
    await until("the reason", async () =>
      (await sites.shoal("http", "nodes")).includes(
        "port 8443 cannot be opened: a container publishes it",
      )
        ? true
        : null,
    );
    expect((await sites.get(address(), "web.test")).status).toBe(200);
    await services.docker("rm", "-f", taker);
    await until("the new port", () => sites.get(address(), "web.test", { port: 8443 }));
    await sites.shoal("swarm", "update", "--https-port", "443");
    await sites.served("web.test");
  },
  90_000,
);

test.skipIf(!isLong)(
  "a node without free process IDs serves while a reload waits",
  async () => {
    const reports = (isWaiting: boolean) =>
      until("the state of the reload", async () =>
        (await sites.shoal("http", "nodes")).includes("free process IDs") === isWaiting
          ? true
          : null,
      );
    const { failures } = await sites.underLoad("chat.test", async () => {
      await swarm.machine("fault", third, "no-pids");
      try {
        await sites.shoal("swarm", "update", "--http-trusted-proxy-add", "198.51.100.0/24");
        await reports(true);
      } finally {
        await swarm.machine("heal");
      }
      await reports(false);
    });
    expect(failures).toEqual([]);
  },
  90_000,
);

test.skipIf(!isLong)(
  "a proxy that hangs is replaced",
  async () => {
    const pids = await proxyPids(second);
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    await until(
      "a new proxy",
      async () => ((await proxyPids(second)).some((pid) => !pids.includes(pid)) ? true : null),
      60_000,
    );
    await sites.served("web.test");
  },
  90_000,
);

test.skipIf(!isLong)(
  "a node whose daemon is frozen and declared down still reaches the tasks",
  async () => {
    const pids = await pidsOf(swarm.storage, third, "shoald");
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    try {
      await swarm.nodeIs(first, third, "down");
      const { failures } = await sites.underLoad("chat.test", async () => {
        await sites.get(address(2), "chat.test/wait/3000");
      });
      expect(failures).toEqual([]);
    } finally {
      for (const pid of pids) process.kill(pid, "SIGCONT");
    }
    await swarm.allReady(first);
  },
  90_000,
);

test.skipIf(!isLong)(
  "the health path of a node that is cut off from the others fails until it is back",
  async () => {
    for (const other of [first, second])
      await swarm.machine("fault", "--between", `${other},${third}`, "partition");
    const readHealth = async (index: number) =>
      (await sites.get(address(index), `chat.test${healthPath}`)).status;
    try {
      await until(
        "the health check to fail",
        async () => {
          await Promise.allSettled([0, 1, 2].map(() => sites.get(address(2), "chat.test")));
          return (await readHealth(2)) === 503 ? true : null;
        },
        60_000,
      );
      expect([await readHealth(0), await readHealth(1)]).toEqual([200, 200]);
    } finally {
      await swarm.machine("heal");
    }
    await until("the health check to pass", async () =>
      (await readHealth(2)) === 200 ? true : null,
    );
    await swarm.allReady(first);
  },
  150_000,
);

test.skipIf(!isLong)(
  "a GET that waits for a node that has lost power is repeated on another one",
  async () => {
    await sites.create("spread", "--mode", "global");
    await services.settled("spread", 3);
    await until("all tasks to get requests", async () => {
      const answers = await Promise.all([0, 1, 2].map(() => sites.get(address(), "spread.test")));
      return new Set(answers.map(({ task }) => task)).size === 3 ? true : null;
    });
    const options = { signal: AbortSignal.timeout(50_000) };
    const answers = [0, 1, 2].map(() => sites.get(address(), "spread.test/wait/5000", options));
    await swarm.machine("kill", third);
    try {
      expect((await Promise.all(answers)).map(({ status }) => status)).toEqual([200, 200, 200]);
    } finally {
      await swarm.machine("start", third);
    }
    await swarm.allReady(first);
  },
  120_000,
);

test("without a quorum, a restarted daemon restarts a proxy that was killed", async () => {
  await swarm.machine("kill", second, third);
  kill([...(await pidsOf(swarm.storage, first, "shoald")), ...(await proxyPids(first))]);
  sites.addresses = [address()];
  await swarm.explained(() => sites.served("chat.test"));
});
