/** Builds the image of the soak's PostgreSQL, and queries a server with the host's `psql`. */
import { must } from "../../cluster-tests/lib/command.ts";
import { buildPostgres, hasPostgres } from "../../cluster-tests/lib/postgres-image.ts";
import { databasePassword, dataDirectory } from "../compose/project.ts";
import type { Acknowledgement, Table } from "../site.ts";
import { images } from "../stack-file.ts";

const psql = "/usr/lib/postgresql/15/bin/psql";
const queryMsMax = 8_000;
const createTable = "create table if not exists rows (name text)";
/** `initdb` chooses this number, so it tells the data of two directories apart. */
const identifier = "(select system_identifier from pg_control_system())";

/** Returns the arguments of `docker import`. Like the official image, this one declares a volume. */
export async function buildPostgresImage(directory: string): Promise<readonly string[]> {
  if (!hasPostgres)
    throw new Error('the theme edits needs PostgreSQL 15; run "script/setup clients"');
  const [command = "", ...words] = await buildPostgres(directory);
  const changes = [`VOLUME ${dataDirectory}`, "STOPSIGNAL SIGINT"];
  const flags = changes.flatMap((change) => ["--change", change]);
  return [command, ...flags, ...words.slice(0, -1), images.postgres];
}

function query(address: string, port: number, statement: string): Promise<string> {
  const flags = ["--no-psqlrc", "--quiet", "--tuples-only", "--no-align"];
  const server = `host=${address} port=${port} user=postgres sslmode=disable connect_timeout=2`;
  return must(psql, [...flags, "--command", `${createTable}; ${statement}`, server], {
    env: { PGPASSWORD: databasePassword },
    timeoutMs: queryMsMax,
  });
}

export async function insertRow(
  address: string,
  port: number,
  row: string,
): Promise<Acknowledgement> {
  const times = ["pg_postmaster_start_time()", "clock_timestamp()"]
    .map((time) => `extract(epoch from ${time}) * 1000`)
    .join(", ");
  const statement = `insert into rows values ('${row}') returning ${identifier}, ${times}`;
  const [database = "", startedAt, writtenAt] = (await query(address, port, statement)).split("|");
  return { database, startedAt: Number(startedAt), writtenAt: Number(writtenAt) };
}

export async function readTable(address: string, port: number): Promise<Table> {
  const text = await query(address, port, `select ${identifier}; select name from rows`);
  const [database = "", ...rows] = text.trim().split("\n");
  return { database, rows };
}
