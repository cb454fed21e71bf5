/** A site with PostgreSQL, Redis, imported images, a route, a user, autolock and the mesh, on five nodes. */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { run } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { buildPostgres, hasPostgres } from "../lib/postgres-image.ts";
import { buildTutorialImage, hasRedis } from "../lib/tutorial.ts";
import type { Site } from "./site.ts";

const hasMinio = (await run("sh", ["-c", "command -v minio"])).code === 0;
export const hasPrograms: boolean =
  hasPostgres && hasRedis && hasMinio && existsSync("/usr/bin/restic");
const rowCount = 200_000;

/** The page has the number of rows, their sum, and a value from Redis. */
const page = `#!/bin/sh
export PGPASSWORD=$(cat /run/secrets/password)
rows=$(psql -h db -Atc 'select count(*), sum(id) from orders') || exit 1
value=$(printf 'GET visits\\r\\nQUIT\\r\\n' | nc redis 6379 | sed -n 2p | tr -d '\\r')
printf 'Content-Type: text/plain\\r\\n\\r\\n%s %s' "$rows" "$value"
`;
export const expectedPage: string = `${rowCount}|${(rowCount * (rowCount + 1)) / 2} 42`;
const stack = `
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 60s}
    deploy: {placement: {constraints: [node.labels.db==true]}}
  redis:
    image: redis:7
    command: redis-server --dir /data --appendonly yes --appendfsync always --protected-mode no
    volumes: [redis:/data]
  web:
    image: postgres:15
    command: httpd -f -p 80 -h /www
    stop_signal: KILL
    secrets: [password]
    configs: [{source: page, target: /www/cgi-bin/index.cgi, mode: 0755}]
    deploy: {replicas: 2, labels: {shoal.http: "shop.test:80"}}
  report:
    image: redis:7
    command: "true"
    deploy: {mode: replicated-job, labels: {shoal.schedule: "* * * * *"}}
volumes:
  db: {labels: {shoal.backup: offsite, shoal.backup.schedule: "off"}}
  redis: {labels: {shoal.backup: offsite, shoal.backup.schedule: "off"}}
secrets:
  password: {file: ./password}
configs:
  page: {file: ./page}
`;

/** Returns the command that gets the page. It runs in the site's directory. */
export function curl({ address }: { readonly address: string }): string {
  return `curl --noproxy '*' -fsS -m 20 --cacert ca.pem --resolve shop.test:443:${address} https://shop.test/`;
}

/** Creates the swarm, fills its databases, and backs everything up. Returns its nodes, managers first. */
export async function createShop(site: Site): Promise<LoneNode[]> {
  const old = await site.addServers("m1", "m2", "m3", "w1", "w2");
  const manager = old[0] as LoneNode;
  expect(await site.createSwarm(old, "")).toMatchObject({ code: 0 });
  await manager.docker(...(await buildPostgres(site.folder)));
  await buildTutorialImage(join(site.folder, "redis.tar"));
  // This image is on a manager that is not the leader.
  await old[2]?.docker(
    "import",
    "-c",
    "ENV PATH=/bin:/usr/bin",
    join(site.folder, "redis.tar"),
    "redis:7",
  );
  for (const [name, text] of Object.entries({ "stack.yml": stack, page, password: "sesame" })) {
    await writeFile(join(site.folder, name), text);
  }
  for (const line of [
    "swarm update --autolock --mesh on",
    "node update --label-add db=true w1",
    "secret create offsite restic.env",
    "user create ana --role deployer --stack shop",
    "stack deploy --wait -c stack.yml shop",
    "http ca > ca.pem",
  ]) {
    await site.shoal(manager, line);
  }
  const exec = async (service: string, ...command: string[]) => {
    const name = await site.shoal(
      manager,
      `service ps -f desired-state=running --format '{{.Node}}' ${service}`,
    );
    const node = old.find((one) => one.name === name) as LoneNode;
    await node.docker("exec", await node.docker("ps", "-q", "-f", `name=${service}`), ...command);
  };
  await exec(
    "shop_db",
    "psql",
    "-c",
    `create table orders as select generate_series(1, ${rowCount}) as id`,
  );
  await exec(
    "shop_redis",
    "sh",
    "-c",
    "printf 'SET visits 42\\r\\nQUIT\\r\\n' | nc 127.0.0.1 6379",
  );
  await site.shoal(manager, "volume backup shop_db");
  await site.shoal(manager, "volume backup shop_redis");
  await site.shoal(manager, "swarm update --backup-schedule off --backup offsite");
  expect(await site.shell(curl(manager))).toMatchObject({ out: expectedPage });
  return old;
}
