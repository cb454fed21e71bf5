import { describe, expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import type { Labels } from "../../model/stored.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { aMount } from "../../model/testing/rows.ts";
import type { Volume } from "../../model/volume.ts";
import { listFiles } from "../testing/list-files.ts";
import { VolumeAdmission } from "./admission.ts";
import type { Writer } from "./second-writer.ts";

const now = 1_000_000 as InstantMs;
const ago = (ms: number) => (now - ms) as InstantMs;
const postgres = ["PG_VERSION"];
const many = { "shoal.volume.writers": "many" };

interface Options extends Partial<Writer> {
  readonly command?: string;
  readonly mount?: Parameters<typeof aMount>[0];
}

function container(name: string, { command, mount, ...rest }: Options = {}): Writer {
  const args = command?.split(" ");
  const base = aMount({ kind: "volume", source: "db", target: "/data", ...mount });
  return {
    id: name,
    name,
    host: aHostConfig(),
    labels: {},
    mounts: [{ ...base, isAnonymous: false, hostPath: "/db" }],
    imageId: "postgres",
    entrypoint: ["docker-entrypoint.sh"],
    args: args ?? ["postgres"],
    spec: { args: args ?? [] },
    state: "created",
    createdAt: ago(100_000),
    startedAt: null,
    finishedAt: null,
    ...rest,
  };
}

/** `name` has the form `shop_db.1.ID`. */
function task(name: string, options: Options & { readonly isOneOff?: true } = {}): Writer {
  const [service = ""] = name.split(".");
  const { host: _, ...rest } = container(name, options);
  const stack = service.includes("_") ? (service.split("_")[0] ?? null) : null;
  const volumeUse = {
    stack,
    isExclusive: false,
    ...(options.isOneOff && { isOneOff: true as const }),
  };
  return { ...rest, labels: { "com.docker.swarm.service.name": service }, volumeUse };
}

function compose(project: string, service: string, options: Options = {}): Writer {
  const labels = {
    "com.docker.compose.project": project,
    "com.docker.compose.service": service,
    "com.docker.compose.oneoff": "False",
  };
  return container(`${project}-${service}-1`, { labels, ...options });
}

const running = (writer: Writer, ageMs = 60_000): Writer => ({
  ...writer,
  state: "running",
  startedAt: ago(ageMs),
});

function createAdmission(all: readonly Writer[], files: readonly string[], labels: Labels = {}) {
  const volume = { name: "db", mountpoint: "/db", labels, copyId: "c", options: {} };
  return new VolumeAdmission({
    containers: () => all,
    findVolume: () => volume as unknown as Volume,
    listDirectory: listFiles(() => files.map((path) => `/db/${path}`)),
    now: () => now,
  });
}

/** Returns the reason's kind or the error's code with the message, or "admitted". */
async function admit(
  others: readonly Writer[],
  newcomer: Writer,
  files = postgres,
  labels: Labels = {},
) {
  return await createAdmission([...others, newcomer], files, labels)
    .admit(newcomer)
    .then(
      () => "admitted",
      ({ code, taskError, message }) => `${taskError?.reason?.kind ?? code}: ${message}`,
    );
}

const server = running(task("shop_db.1.a"));
const rule = "volume db holds a database (PostgreSQL), which allows one writer";

describe("beside a database server", () => {
  test("a second server is told of the first one, and not of its backup tool", async () => {
    const tool = running(task("shop_backup.1.a", { imageId: "restic", command: "backup" }));
    expect(await admit([tool, server], container("stray"))).toContain("container shop_db.1.a");
  });

  const waiting: readonly [string, Writer, string][] = [
    ["a renamed service", task("shop_pg.1.b"), "waiting for the task of service shop_db to stop"],
    [
      "a renamed service with options",
      task("shop_pg.1.b", { command: "-c fsync=on" }),
      "of service shop_db",
    ],
    [
      "a renamed service with another image",
      task("shop_pg.1.b", { imageId: "postgis" }),
      "of service shop_db",
    ],
    ["a second replica", task("shop_db.2.b"), '"shoal service scale shop_db=1"'],
    ["another stack's server", task("stage_db.1.b"), "of service shop_db"],
    ["another stack's tool", task("stage_db.1.b", { command: "tar c ." }), "of service shop_db"],
    ["a service without a stack", task("db.1.b"), "of service shop_db"],
    ["a one-off server", task("shop_db.1.b", { isOneOff: true }), "shop_db"],
  ];

  test.each(waiting)("%s waits, and says for whom", async (_, newcomer, text) => {
    const result = await admit([server], newcomer);
    expect(result).toContain(`second-writer: ${rule}; `);
    expect(result).toContain(text);
    expect(await admit([server], newcomer, postgres, many)).toBe("admitted");
    expect(await admit([server], newcomer, ["app.sqlite"])).toBe("admitted");
    expect(await admit([{ ...server, state: "exited" }], newcomer)).toBe("admitted");
  });

  test("the next task of its slot asks for it to be stopped, unless another writer remains", async () => {
    const next = task("shop_db.1.b", { command: "sh -c start" });
    expect(await admit([server], next)).toMatch(/^replaces-writer/);
    expect(await admit([server, running(container("shell"))], next)).toMatch(
      /^second-writer.* container shell/,
    );
  });

  test.each([
    ["docker run", container("copy", { command: "sh" })],
    ["a Compose project of the same name", compose("shop", "backup", { command: "sh" })],
  ])("%s is refused", async (_, newcomer) => {
    expect(await admit([server], newcomer)).toContain(
      `conflict: ${rule}, and container shop_db.1.a writes to it`,
    );
  });

  test.each([
    [
      "a tool with its own image",
      task("shop_backup.1.b", { imageId: "restic", entrypoint: [], command: "backup" }),
    ],
    [
      "a tool with an entry point of the same name",
      task("shop_backup.1.b", { imageId: "x", args: [] }),
    ],
    ["a script in the server's image", task("shop_backup.1.b", { command: "sh -c pg_basebackup" })],
    ["a one-off command", task("shop_db.1.b", { command: "psql", isOneOff: true })],
    ["a read-only mount", container("reader", { mount: { readOnly: true } })],
  ])("%s starts, and the server starts beside it", async (_, tool) => {
    expect(await admit([server], tool)).toBe("admitted");
    expect(await admit([running(tool)], task("shop_db.1.c"))).toBe("admitted");
  });
});

test("only a tool is told how to share the database", async () => {
  expect(await admit([server], container("copy", { command: "sh" }))).toContain("writers=many");
  expect(await admit([server], container("second"))).toMatch(/give this one data of its own$/);
});

test("a server restarts beside a tool that has already run beside it", async () => {
  const tool = (ageMs: number) => running(container("files", { command: "serve" }), ageMs);
  const ended: Writer = { ...server, state: "exited", finishedAt: ago(5_000) };
  expect(await admit([ended, tool(9_000)], task("shop_db.1.b"))).toBe("admitted");
  expect(await admit([ended, tool(1_000)], task("shop_db.1.b"))).toContain("container files");
});

test("after a reboot, a server starts beside its earlier tool in any order", async () => {
  const ended = (one: Writer): Writer => ({
    ...running(one),
    state: "exited",
    finishedAt: ago(5_000),
  });
  const tool = (id: string) => task(`backup_tool.1.${id}`, { command: "serve" });
  const others = [ended(server), ended(tool("a")), running(tool("b"), 1_000)];
  expect(await admit(others, task("shop_db.1.b"))).toBe("admitted");
  const host = aHostConfig({ restart: { name: "always", maximumRetryCount: 0 } });
  const files = running(container("files", { host, command: "serve" }), 1_000);
  expect(await admit([files], ended(container("db", { host })))).toBe("admitted");
});

test("a Compose project keeps its tool, but not a renamed server", async () => {
  const own = running(compose("shop", "db"));
  expect(await admit([own], compose("shop", "backup", { command: "tar c ." }))).toBe("admitted");
  expect(await admit([own], compose("shop", "pg"))).toContain("container shop-db-1 writes to it");
});

test("a task waits for the Compose project that its stack succeeds, whatever the data", async () => {
  const files = ["a.txt"];
  const next = task("shop_web.1.b");
  expect(await admit([running(compose("shop", "web"))], next, files)).toMatch(
    /^second-writer.*"docker stop shop-web-1"/,
  );
  const other = running(compose("blog", "web"));
  expect(await admit([other], next, files)).toBe("admitted");
  expect(createAdmission([other], files).describeSharing(next)).toBe(
    "container blog-web-1 also writes to volume db",
  );
});

test("a database in a path of the host has one writer, but not one that lies below it", async () => {
  const mount = { kind: "bind", source: "/db" } as const;
  const [first, second] = [running(container("a", { mount })), container("b", { mount })];
  expect(await admit([first], second)).toContain("host path /db holds a database");
  expect(await admit([first], second, ["tmp/db/PG_VERSION"])).toBe("admitted");
});

test("separate subpaths of a volume are separate data", async () => {
  const at = (subpath: string) => ({
    mount: { volume: { noCopy: false, labels: {}, driver: null, subpath } },
  });
  const first = running(container("a", at("one")));
  expect(await admit([first], container("b", at("two")), ["one/PG_VERSION"])).toBe("admitted");
  expect(await admit([first], container("b", at("one")), ["one/PG_VERSION"])).toMatch(/^conflict/);
});

describe("in an empty volume", () => {
  const declared = { exposedPorts: [], volumes: ["/data"] };

  test.each([
    [{ declared }, 14_000, false],
    [{ declared }, 15_000, true],
    [{}, 2_000, false],
    [{}, 3_000, true],
  ])("a replica of %j after %d ms starts: %s", async (options, ageMs, isAdmitted) => {
    const result = await admit(
      [running(task("shop_db.1.a", options), ageMs)],
      task("shop_db.2.b"),
      [],
    );
    expect(result).toMatch(isAdmitted ? /^admitted/ : /^unavailable: volume db is empty; waiting/);
  });

  test("Redis has one writer before it has saved", async () => {
    const redis = { declared, command: "redis-server" };
    const result = await admit(
      [running(task("shop_db.1.a", redis))],
      task("shop_db.1.b", redis),
      [],
    );
    expect(result).toMatch(/^replaces-writer.*Redis/);
  });
});

test("only one of two concurrent starts passes", async () => {
  const all = [task("a_db.1.a"), task("b_db.1.b"), task("c_db.1.c")];
  const admission = createAdmission(all, postgres);
  const results = await Promise.allSettled(all.map((one) => admission.admit(one)));
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "rejected"]);
});
