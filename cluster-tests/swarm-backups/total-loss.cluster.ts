/** Five nodes run a site. A drill restores it beside them, and after their loss three new nodes serve it. */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong, run, until } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { buildPostgres, hasPostgres } from "../lib/postgres-image.ts";
import { buildTutorialImage, hasRedis } from "../lib/tutorial.ts";
import { hashTree, Site } from "./site.ts";

const hasMinio = (await run("sh", ["-c", "command -v minio"])).code === 0;
const hasPrograms = hasPostgres && hasRedis && hasMinio && existsSync("/usr/bin/restic");
const rowCount = 200_000;

/** The page has the number of rows, their sum, and a value from Redis. */
const page = `#!/bin/sh
export PGPASSWORD=$(cat /run/secrets/password)
rows=$(psql -h db -Atc 'select count(*), sum(id) from orders') || exit 1
value=$(printf 'GET visits\\r\\nQUIT\\r\\n' | nc redis 6379 | sed -n 2p | tr -d '\\r')
printf 'Content-Type: text/plain\\r\\n\\r\\n%s %s' "$rows" "$value"
`;
const expectedPage = `${rowCount}|${(rowCount * (rowCount + 1)) / 2} 42`;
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

describe.runIf(isLong && hasPrograms).each(["directory", "S3"] as const)(
  "a swarm with a repository of the kind %s",
  { timeout: 900_000 },
  (kind) => {
    let site: Site;
    let old: LoneNode[] = [];
    let manager: LoneNode;
    let repository = "";
    const curl = ({ address }: LoneNode) =>
      `curl --noproxy '*' -fsS -m 20 --cacert ca.pem --resolve shop.test:443:${address} https://shop.test/`;
    const listSettings = async (node: LoneNode) => [
      await site.shoal(node, "user ls -q"),
      await site.shoal(node, "swarm unlock-key -q"),
      await site.shoal(node, "secret ls -q | sort"),
      await site.shoal(node, "http ls --format '{{.Certificate.Serial}}'"),
      await site.shoal(node, "info | grep Mesh:"),
    ];

    beforeAll(async () => {
      site = await Site.create();
      repository = await site.createRepository(kind);
      old = await site.addServers("m1", "m2", "m3", "w1", "w2");
      manager = old[0] as LoneNode;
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
        await node.docker(
          "exec",
          await node.docker("ps", "-q", "-f", `name=${service}`),
          ...command,
        );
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
    }, 900_000);
    afterAll(() => site?.destroy(), 300_000);

    test("has a drill beside it that changes no byte of the repository and costs no request", async () => {
      const drill = await site.addServers("drill1", "drill2");
      const before = await hashTree(repository);
      const load = site.shell(
        `until [ -e stop ]; do ${curl(old[3] as LoneNode)}; echo; sleep 0.2; done`,
      );
      const { code, out, err } = await site.createSwarm(drill, "--restore restic.env --drill");
      const [first] = drill as [LoneNode];
      expect(code, out + err).toBe(0);
      expect(out).toMatch(/^service shop_report +not started +a drill runs no jobs/m);
      expect(await site.shell(curl(first))).toMatchObject({ out: expectedPage });
      for (const line of ["swarm backup", "volume backup shop_db"]) {
        await expect(site.shoal(first, line)).rejects.toThrow("this swarm is a drill");
      }
      await until(
        "a job to be due",
        async () =>
          (await site.shoal(first, "service ps --no-trunc shop_report")).includes(
            "a drill runs no jobs",
          ) || null,
        90_000,
      );
      await site.shell("touch stop");
      const pages = (await load).out.trim().split("\n");
      expect(new Set(pages)).toEqual(new Set([expectedPage]));
      expect(await hashTree(repository)).toBe(before);
      expect((await site.shell("shoal context ls -q")).out).toMatch(/^shoal\nshoal-drill$/m);
      await site.destroyServers(drill);
    });

    test("serves the site with every row after one command on three new servers", async () => {
      const settings = await listSettings(manager);
      await site.destroyServers(old);
      const fresh = await site.addServers("a", "b", "c");
      const { code, out, err } = await site.createSwarm(fresh, "--restore restic.env");
      expect(code, out + err).toBe(0);
      for (const node of fresh) {
        await until(
          `the proxy of ${node.name}`,
          async () => (await site.shell(curl(node))).code === 0 || null,
        );
        expect(await site.shell(curl(node))).toMatchObject({ out: expectedPage });
      }
      expect(await listSettings(fresh[0] as LoneNode)).toEqual(settings);
      expect((await site.shell("shoal --context shoal node ls --format '{{.Hostname}}'")).out).toBe(
        "a\nb\nc\n",
      );
    });
  },
);
