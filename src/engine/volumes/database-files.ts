/** Recognizes the files of a database server in a directory. */

export interface DirectoryEntry {
  readonly name: string;
  readonly isDirectory: boolean;
}

/** Returns at most `entriesMax` entries, and none for a directory that is missing. */
export type ListDirectory = (
  path: string,
  entriesMax: number,
) => Promise<readonly DirectoryEntry[]>;

export interface DataContent {
  /** The name of the database server whose files the directory has, such as `PostgreSQL`. */
  readonly database: string | null;
  /** True if it has no files apart from hidden ones, so that a server may be about to write its first. */
  readonly isEmpty: boolean;
}

/** PostgreSQL 18 keeps its files in `18/docker`, and Patroni in `pgdata/pgroot/data`. */
export const databaseDepthMax = 3;
const directoriesMax = 32;
/** MySQL keeps its binary logs beside the files that identify it. */
const rootEntriesMax = 4_096;
const nestedEntriesMax = 256;

/** A directory belongs to a server if it has all the names of one list. SQLite is absent, because it locks. */
const signatures: readonly (readonly [string, ...(readonly string[])[]])[] = [
  ["PostgreSQL", ["PG_VERSION"]],
  ["MariaDB", ["aria_log_control"]],
  ["MySQL", ["ibdata1"], ["mysql.ibd"]],
  ["MongoDB", ["WiredTiger"], ["mongod.lock"]],
  ["RabbitMQ", ["mnesia"]],
  ["SQL Server", ["master.mdf"]],
  ["Elasticsearch", ["node.lock", "_state"]],
  ["etcd", ["snap", "wal"]],
  ["Prometheus", ["chunks_head", "wal"]],
  ["InfluxDB", ["influxd.bolt"]],
  ["CouchDB", ["_dbs.couch"]],
  ["ClickHouse", ["metadata", "store", "uuid"]],
  ["Cassandra", ["commitlog", "saved_caches"]],
  ["Kafka", ["meta.properties", "recovery-point-offset-checkpoint"]],
  ["Neo4j", ["store_lock"]],
];

/** A physical backup has the files of its server, but none runs on it. */
const backupNames = ["backup_label", "xtrabackup_checkpoints", "mariadb_backup_checkpoints"];
const redisData = /^(dump\.rdb|appendonlydir|appendonly\.aof)$/;
const redisName = /^(\.|appendonlydir$|lost\+found$)|\.(rdb|aof|conf|acl|log|pid|sock)$/;

/** Reads a bounded number of entries, breadth first, and follows no symbolic link. */
export async function inspectData(
  list: ListDirectory,
  root: string,
  depthMax: number,
): Promise<DataContent> {
  const directories = [{ path: root, depth: 0 }];
  let isEmpty = true;
  for (const { path, depth } of directories) {
    const entries = await list(path, depth === 0 ? rootEntriesMax : nestedEntriesMax);
    const names = entries.map(({ name }) => name);
    const isBackup = depth > 0 && backupNames.some((name) => names.includes(name));
    const database = isBackup ? null : recognizeDatabase(names, depth === 0);
    if (database !== null) return { database, isEmpty: false };
    for (const { name, isDirectory } of entries) {
      if (name.startsWith(".") || name === "lost+found") continue;
      const isRead =
        isDirectory && !isBackup && depth < depthMax && directories.length < directoriesMax;
      if (isRead) directories.push({ path: `${path}/${name}`, depth: depth + 1 });
      else isEmpty = false;
    }
  }
  return { database: null, isEmpty };
}

function recognizeDatabase(names: readonly string[], isRoot: boolean): string | null {
  const present = new Set(names);
  for (const [database, ...lists] of signatures) {
    if (lists.some((list) => list.every((name) => present.has(name)))) return database;
  }
  if (names.some((name) => name.startsWith("rabbit@"))) return "RabbitMQ";
  // Source trees and backups often contain a stray dump.
  const hasRedisData = isRoot && names.some((name) => redisData.test(name));
  return hasRedisData && names.every((name) => redisName.test(name)) ? "Redis" : null;
}
