/** Tells the data that an application wrote on the client's computer from the files of a project. */
import { posix } from "node:path";
import type { MountFileSystem } from "./file-system.ts";

/** The files that mark the directory of a database server or of a similar program. */
const serverMarkers: ReadonlySet<string> = new Set([
  "PG_VERSION",
  "ibdata1",
  "mysql.ibd",
  "aria_log_control",
  "WiredTiger",
  "node.lock",
  "mnesia",
  "chunks_head",
  ".minio.sys",
  "influxd.bolt",
  "meta.properties",
]);
const databaseName =
  /\.(sqlite3?|db3|duckdb|rdb|aof|aof\.manifest|mdb|mdf|ldf|bolt)$|\.(sqlite3?|db3?)-(wal|shm|journal)$/i;
const codeName =
  /\.(py|[cm]?[jt]sx?|vue|svelte|php|rb|erb|go|rs|java|kt|cs|exs?|c|cpp|h|pl|lua|sh)$/i;
const settingsName = /\.(ya?ml|toml|conf|cnf|cfg|ini|properties)$/i;
/** The number of bytes that are read to tell a database from text. */
const sampleBytes = 512;

export function isServerDirectory(names: readonly string[]): boolean {
  const isLevelDb = names.includes("CURRENT") && names.some((name) => /^MANIFEST-\d+$/.test(name));
  return isLevelDb || names.some((name) => serverMarkers.has(name));
}

/** The file need not exist. DNS servers have text files whose names end in `.db`. */
export function isDatabaseFile(path: string, files: MountFileSystem): boolean {
  if (databaseName.test(path)) return true;
  if (!/\.db$/i.test(path) || posix.basename(path) === "Thumbs.db") return false;
  const start = files.readStart(path, sampleBytes);
  return start === null || start.length === 0 || start.includes(0);
}

/** Returns true for a database, a log or a store of certificates, whether or not it exists. */
export function isDataFile(path: string, files: MountFileSystem): boolean {
  return /\.log$|\/acme\.json$/i.test(path) || isDatabaseFile(path, files);
}

/** `depth` is 0 for the mounted folder. Source trees have folders of some of these names further down. */
export function isOutputFolder(name: string, depth: number): boolean {
  return /^uploads?$/i.test(name) || (depth <= 1 && /^(media|logs?|backups?)$/i.test(name));
}

export function isCode(path: string): boolean {
  return codeName.test(path);
}

/** Returns true for a file that belongs to the project even in a folder with data. */
export function isCodeOrSettings(path: string): boolean {
  return codeName.test(path) || settingsName.test(path);
}

/** Returns true for a file that only makes Git keep its folder. */
export function isPlaceholder(name: string): boolean {
  return [".gitkeep", ".keep", ".gitignore", ".DS_Store"].includes(name);
}

export function looksLikeFile(path: string): boolean {
  const name = posix.basename(path);
  return /^\.env|file$/.test(name) || (/.\.[a-z]\w{0,9}$/i.test(name) && !name.endsWith(".d"));
}
