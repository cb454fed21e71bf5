/**
 * Builds a replacement for the official `postgres:15` image from the host's Debian package, because
 * tests cannot reach a registry. It has the same data directory, reads the same password or file, and
 * runs the same SQL files when it creates a database.
 */
import { existsSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buildOnce } from "./build-once.ts";
import { must } from "./command.ts";
import { ldd } from "./libraries.ts";
import type { Swarm } from "./swarm.ts";

const programDirectory = "/usr/lib/postgresql/15/bin";
export const hasPostgres: boolean = existsSync(join(programDirectory, "postgres"));

const entrypoint = `#!/bin/sh
set -e
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown postgres:postgres "$PGDATA" && chmod 700 "$PGDATA"
  exec /usr/sbin/chroot --userspec=postgres:postgres / "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  [ -n "$POSTGRES_PASSWORD_FILE" ] || echo "$POSTGRES_PASSWORD" >"\${POSTGRES_PASSWORD_FILE:=/tmp/password}"
  initdb --no-locale --no-sync --pwfile="$POSTGRES_PASSWORD_FILE" --auth-local=trust --auth-host=scram-sha-256
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  for file in /docker-entrypoint-initdb.d/*.sql; do
    [ -e "$file" ] || continue
    pg_ctl --wait -o "-c listen_addresses=''" start
    psql -v ON_ERROR_STOP=1 -f "$file"
    pg_ctl --wait stop
  done
fi
exec "$@" -c listen_addresses='*' -c jit=off
`;

const assemble = `
programs=$(echo ${programDirectory}/{postgres,initdb,psql,pgbench,pg_ctl,pg_isready,pg_amcheck,pg_dump} /usr/sbin/chroot)
libraries=$(${ldd} $programs | grep -o '/lib[^ :]*\\.so[^ :]*' | sort -u)
mkdir -p bin etc tmp var/lib/postgresql/data var/run/postgresql
/bin/cp -L --parents $programs $libraries /bin/busybox /usr/lib/postgresql/15/lib/{plpgsql,dict_snowball,amcheck}.so .
/bin/cp -rL --parents /usr/share/postgresql/15/{*.*,extension,timezonesets,tsearch_data} /usr/share/zoneinfo/UTC .
for applet in $(/bin/busybox --list); do [ -e bin/$applet ] || ln -s busybox bin/$applet; done
printf 'root:x:0:0::/:/bin/sh\\npostgres:x:999:999::/:/bin/sh\\n' >etc/passwd
printf 'root:x:0:\\npostgres:x:999:\\n' >etc/group
chmod 1777 tmp var/run/postgresql
tar -cf ../postgres.tar .`;

/**
 * Builds the image's archive in `directory`, and returns the arguments of the `docker import` command
 * that creates `postgres:15` from it. The image also contains pgbench and pg_amcheck.
 */
export async function buildPostgres(directory: string): Promise<readonly string[]> {
  await buildOnce("postgres", directory, async (into) => {
    const root = join(into, "postgres-root");
    await mkdir(root);
    await writeFile(join(root, "entrypoint"), entrypoint, { mode: 0o755 });
    await must("bash", ["-ec", `cd ${root}${assemble}`]);
    await rm(root, { recursive: true });
  });
  const changes = [
    `ENV PATH=${programDirectory}:/bin PGDATA=/var/lib/postgresql/data PGUSER=postgres TZ=UTC`,
    'ENTRYPOINT ["/entrypoint"]',
    'CMD ["postgres"]',
  ].flatMap((change) => ["--change", change]);
  return ["import", ...changes, join(directory, "postgres.tar"), "postgres:15"];
}

/** Imports `postgres:15` on every machine. */
export async function loadPostgres(swarm: Swarm): Promise<void> {
  const importCommand = await buildPostgres(swarm.storage);
  for (const machine of swarm.machines) await swarm.docker(machine, ...importCommand);
}
