import { expect, test, vi } from "vitest";
import { listFiles } from "../testing/list-files.ts";
import { databaseDepthMax, inspectData } from "./database-files.ts";

const inspect = (paths: readonly string[]) =>
  inspectData(
    listFiles(() => paths.map((path) => `/v/${path}`)),
    "/v",
    databaseDepthMax,
  );

test.each([
  [["PG_VERSION", "global/pg_control"], "PostgreSQL"],
  [["lost+found/", "pgdata/PG_VERSION"], "PostgreSQL"],
  [["18/docker/PG_VERSION"], "PostgreSQL"],
  [["pgdata/pgroot/data/PG_VERSION"], "PostgreSQL"],
  [["PG_VERSION", "backup_label"], "PostgreSQL"],
  [["ibdata1", "aria_log_control"], "MariaDB"],
  [["ibdata1", "mysql.ibd"], "MySQL"],
  [["WiredTiger"], "MongoDB"],
  [["dump.rdb"], "Redis"],
  [["appendonlydir/appendonly.aof.manifest", "nodes.conf", ".gitkeep"], "Redis"],
  [[".erlang.cookie", "mnesia/rabbit@mq/schema.DAT"], "RabbitMQ"],
  [["rabbit@mq/schema.DAT"], "RabbitMQ"],
  [["member/snap/db", "member/wal/0.wal"], "etcd"],
  [["app.sqlite", "app.sqlite-wal"], null],
  [["uploads/2026/a.png"], null],
  [["package.json", "dump.rdb"], null],
  [["redis/dump.rdb"], null],
  [["monday/PG_VERSION", "monday/backup_label", "monday/base/1/PG_VERSION"], null],
])("%j belongs to %s", async (paths, database) => {
  expect(await inspect(paths)).toEqual({ database, isEmpty: false });
});

test.each([[[]], [["lost+found/", ".gitkeep"]], [["18/docker/"]]])("%j is empty", async (paths) => {
  expect(await inspect(paths)).toEqual({ database: null, isEmpty: true });
});

test("a large tree is read only in part", async () => {
  const list = vi.fn(async (_path: string, count: number) =>
    Array.from({ length: count }, (_, index) => ({ name: String(index), isDirectory: true })),
  );
  expect(await inspectData(list, "/v", databaseDepthMax)).toEqual({
    database: null,
    isEmpty: false,
  });
  expect(list).toHaveBeenCalledTimes(32);
});
