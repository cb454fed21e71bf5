/** The removal of stacks with their volumes and images, on request and at their end date. */

import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import type { InfoJson } from "../../src/specs/engine-types.ts";
import { isLong, until } from "../lib/command.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { busyboxTar } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("expiry", isLong ? 3 : 1, 2);
const services = new Services(swarm);
const cli = new ManagedVolumes(swarm);
const [first = "", second = ""] = swarm.workers;
const options = { timeout: 400_000 };
const sleeper = { command: ["sleep", "1d"], restart: "always", stop_grace_period: "0s" };
const on = (node: string) => ({ placement: { constraints: [`node.hostname==${node}`] } });

/** It has a build with a cache mount, project files, a route, a secret, and a volume of each kind. */
const project = {
  services: {
    web: {
      ...sleeper,
      command: ["httpd", "-f", "-p", "80", "-h", "/site"],
      build: {
        dockerfile_inline:
          "FROM busybox AS a\nRUN --mount=type=cache,target=/c date > /c/f; date > /built\nFROM busybox\nCOPY --from=a /built /\nCOPY site /copied",
      },
      volumes: ["./site:/site:ro", "./uploads:/uploads"],
      secrets: ["key"],
      deploy: { ...on(first), labels: { "shoal.http": "$COMPOSE_PROJECT_NAME.test:80" } },
    },
    db: { ...sleeper, image: "busybox", volumes: ["data:/data"], deploy: on(second) },
    agent: { ...sleeper, image: "busybox", volumes: ["cache:/cache"], deploy: { mode: "global" } },
  },
  volumes: { data: null, cache: null },
  secrets: { key: { file: "key.txt" } },
};

async function deploy(name: string, file: object, ...flags: string[]): Promise<string> {
  const directory = join(swarm.storage, "projects", name);
  for (const folder of ["site", "uploads"]) {
    await mkdir(join(directory, folder), { recursive: true });
    await writeFile(join(directory, folder, "index"), name);
  }
  await writeFile(join(directory, "key.txt"), "key");
  await writeFile(join(directory, "compose.yaml"), JSON.stringify(file));
  const path = join(directory, "compose.yaml");
  const wait = flags.includes("--detach") ? [] : ["--timeout", "45s"];
  return await cli.shoal("stack", "deploy", ...wait, "-f", path, ...flags, name);
}

/** Lists the swarm's objects, and the directories of volumes, images and builds on each node. */
async function listHoldings(): Promise<readonly string[]> {
  const lists = ["services", "secrets", "networks", "shoal/v1/volumes", "shoal/v1/stacks"];
  const objects = lists.map(async (path) => {
    type Row = { readonly Name?: string; readonly Spec?: { readonly Name: string } };
    const rows = await swarm.api<Row[]>(cli.manager, `/${path}`);
    const names = rows.map(({ Name, Spec }) => Name ?? Spec?.Name ?? "");
    // The network of the proxies stays after the first route.
    return names.filter((name) => /^(pr-|shop)/.test(name)).map((name) => `${path} ${name}`);
  });
  const routes = cli.shoal("http", "ls", "--quiet").then((text) => text.split("\n"));
  const paths = ["containers", "volumes", "volumes/.copies", "layers/sha256"];
  const imagePaths = ["records", "blobs/sha256", "build-mounts"].map((path) => `images/${path}`);
  const files = swarm.machines.flatMap((machine) =>
    [...paths, ...imagePaths].map(async (path) => {
      const names = await readdir(join(cli.directory(machine), "..", path)).catch(() => []);
      return names.filter((name) => name !== ".copies").map((name) => `${machine} ${path}/${name}`);
    }),
  );
  return (await Promise.all([...objects, routes, ...files])).flat().sort();
}

async function expectHoldings(expected: readonly string[]): Promise<void> {
  // While a manager is down, another one gets a copy of the images that remain in use.
  const isCopy = (item: string) => {
    const [path] = / images\/(?:records|blobs)\/.*/.exec(item) ?? [];
    return path !== undefined && expected.some((other) => other.endsWith(path));
  };
  const check = async () => {
    const found = await listHoldings();
    const added = found.filter((item) => !expected.includes(item) && !isCopy(item));
    const lost = expected.filter((item) => !found.includes(item));
    if (added.length + lost.length > 0) throw new Error(JSON.stringify({ added, lost }));
    return true;
  };
  await until("the nodes to hold what they held before", check, 30_000);
}

// The nodes fetch the manager's busybox for a project. It is no stack's own, so it stays.
beforeAll(async () => {
  const { agent } = project.services;
  await deploy("pr-0", { services: { agent }, volumes: project.volumes });
  await cli.shoal("stack", "rm", "--volumes", "pr-0");
}, options.timeout);

const rowsPath = (node: string, volume: string) => join(cli.dataDirectory(node, volume), "rows");

test(
  "stack rm --volumes deletes what the stack has created, and nothing else",
  options,
  async () => {
    await swarm.docker(second, "volume", "create", "outside");
    await writeFile(rowsPath(second, "outside"), "kept");
    // The worker has to fetch this image, and only the manager's copy is a user's.
    await swarm.docker(
      cli.manager,
      "import",
      "-c",
      "LABEL db=1",
      await busyboxTar(swarm.storage),
      "localhost:9/db:1",
    );
    const before = await listHoldings();
    const db = {
      ...project.services.db,
      image: "localhost:9/db:1",
      volumes: ["data:/data", "outside:/outside"],
    };
    await deploy("pr-1", {
      ...project,
      services: { ...project.services, db },
      volumes: { ...project.volumes, outside: { external: true } },
    });
    const output = await cli.shoal("stack", "rm", "--volumes", "pr-1");
    expect(output).toContain(`Removed volume pr-1_data on ${second}`);
    expect(output).toContain(`Removed volume pr-1_cache on ${first}`);
    expect(output).toMatch(/Removed image \w{12} on /);
    expect(output.match(/^Kept.*/gm)).toEqual(["Kept volume outside, because it is external"]);
    await expectHoldings(before);
    expect(await readFile(rowsPath(second, "outside"), "utf8")).toBe("kept");
    expect(await cli.run("stack", "rm", "-v", "pr-1")).toMatchObject({ code: 0, out: "" });
  },
);

test("a node refuses an expiring stack a volume that it has not created", options, async () => {
  // The managers cannot check a name that is a template. Only the volume of `db` is a managed one.
  const names = ["pr-2_db-1", "pr-2_agent-1"];
  for (const name of names) {
    await swarm.docker(first, "volume", "create", name);
    await writeFile(rowsPath(first, name), "production");
  }
  const base = { image: "busybox", command: sleeper.command, deploy: on(first) };
  const name = "{{.Service.Name}}-{{.Task.Slot}}";
  const file = {
    services: {
      db: { ...base, volumes: ["managed:/data"] },
      agent: { ...base, volumes: ["local:/data"] },
    },
    volumes: { managed: { name, labels: { "shoal.volume": "pinned" } }, local: { name } },
  };
  const path = join(swarm.storage, "pr-2.json");
  await writeFile(path, JSON.stringify(file));
  await cli.shoal("stack", "deploy", "--resolve-image=never", "--expires=1h", "-c", path, "pr-2");
  for (const service of ["pr-2_db", "pr-2_agent"]) {
    await cli.explained(service, /may not write to volume pr-2_\w+-1, which it has not created/);
  }
  await cli.shoal("stack", "rm", "--volumes", "pr-2");
  for (const volume of names) {
    expect(await readFile(rowsPath(first, volume), "utf8")).toBe("production");
    await swarm.docker(first, "volume", "rm", "--force", volume);
  }
});

test.runIf(isLong)(
  "expired stacks leave nothing, with a worker down and a new leader meanwhile",
  options,
  async () => {
    // An image that the previews shared with a permanent stack would stay on the nodes.
    const image = "localhost:9/shop:1";
    const tar = await busyboxTar(swarm.storage);
    await swarm.docker(cli.manager, "import", "-c", "LABEL shop=1", tar, image);
    const db = { ...project.services.db, image, deploy: on(first) };
    const permanent = { services: { db }, volumes: { data: null } };
    await deploy("shop", permanent, "--expires", "1m");
    await writeFile(rowsPath(first, "shop_data"), "production");
    expect(await deploy("shop", permanent, "--expires", "never")).toContain("does not expire");
    const hasCopies = async () =>
      !(await swarm.api<InfoJson>(cli.manager, "/info")).Swarm?.UncopiedImages || null;
    await until("the second copy of the image", hasCopies);
    const before = await listHoldings();

    // The web service of the second preview has no constraint that keeps its volume from moving.
    const web = { ...project.services.web, deploy: { labels: project.services.web.deploy.labels } };
    const movable = { ...project, services: { ...project.services, web } };
    expect(await deploy("pr-3", project, "--expires", "1h")).toMatch(
      /Stack pr-3 expires at .* UTC[\s\S]*Routing https:\/\/pr-3.test/,
    );
    await deploy("pr-4", movable, "--expires", "1h");
    const { Node: source } = await cli.get("pr-4_files.uploads");
    await cli.shoal("volume", "move", "pr-4_files.uploads", source === second ? first : second);
    await services.settled("pr-4_web", 1);
    const urls = await cli.shoal("http", "ls", "--filter", "stack=pr-3", "--format", "json");
    expect(JSON.parse(urls)).toMatchObject({ URL: expect.stringContaining("https://pr-3.test") });
    await deploy("pr-3", project, "--expires", "1m", "--detach");
    await deploy("pr-4", movable, "--expires", "1m", "--detach");
    expect(await cli.shoal("stack", "ls")).toMatch(/pr-3 +3 +\d{4}-.* UTC\n.*\nshop +1 +never/);

    const leader = (await swarm.leader(cli.manager)) ?? "";
    cli.manager = swarm.managers.find((manager) => manager !== leader) ?? "";
    await swarm.machine("kill", second);
    await swarm.machine("kill", leader);
    const hasExpired = async () =>
      (await cli.shoal("stack", "ls", "--format", "{{.Name}}")) === "shop" || null;
    await until("the previews to expire", hasExpired, 150_000);
    expect(await readdir(cli.directory(second))).toContain("pr-3_data");
    const audit = await cli.shoal("audit", "--user", "(expiry)", "--format", "{{.Stack}}");
    expect(audit.split("\n").sort()).toEqual(["pr-3", "pr-4"]);

    await swarm.machine("start", second);
    await swarm.machine("start", leader);
    await swarm.allReady(cli.manager);
    await expectHoldings(before);
    expect(await readFile(rowsPath(first, "shop_data"), "utf8")).toBe("production");
  },
);

test("a deployment that changes a host name prints only the new URL", options, async () => {
  const deployAt = async (host: string, ...flags: string[]) => {
    const web = {
      ...sleeper,
      image: "busybox",
      command: ["httpd", "-f"],
      environment: { HOST: host },
      pre_start: [{ command: ["true"] }],
      deploy: { labels: { "shoal.http": `${host}:80` }, update_config: { monitor: "1s" } },
    };
    return (await deploy("pr-6", { services: { web } }, ...flags)).match(/https:\S+/g) ?? [];
  };
  await deployAt("a.test");
  expect(await deployAt("b.test")).toEqual(["https://b.test"]);
  expect(await deployAt("c.test", "--detach")).not.toContain("https://b.test");
  await cli.shoal("stack", "rm", "--volumes", "pr-6");
});

test("the advised commands delete the volumes that a plain removal has left", options, async () => {
  const before = await listHoldings();
  const { db, agent } = project.services;
  await deploy("pr-5", { services: { db, agent }, volumes: project.volumes });
  await writeFile(rowsPath(second, "pr-5_data"), "rows");
  await writeFile(rowsPath(first, "pr-5_cache"), "rows");
  await cli.shoal("stack", "rm", "pr-5");
  await until("the containers to go", async () =>
    (await listHoldings()).some((item) => item.includes(" containers/") && !before.includes(item))
      ? null
      : true,
  );
  const output = await cli.shoal("stack", "rm", "--volumes", "pr-5");
  const commands = [...output.matchAll(/run "shoal (.*)"/g)].map(([, words = ""]) => words);
  expect(commands).toHaveLength(swarm.machines.length + 1);
  for (const words of commands) await cli.shoal(...words.split(" "));
  expect((await listHoldings()).filter((item) => item.includes("pr-5"))).toEqual([]);
});
