/** Imports a host whose dockerd uses `userns-remap` with two ranges, and the operator's bridge. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong } from "../lib/command.ts";
import { DockerHost } from "../lib/docker-hosts.ts";
import { hasDockerd } from "../lib/dockerd.ts";
import { busyboxTar } from "../lib/swarm.ts";

const skipped = hasDockerd ? "" : " (SKIPPED: dockerd is not installed)";
const groups = "app plain shared foreign db";

describe.skipIf(!hasDockerd || !isLong)(`a host with userns-remap (long)${skipped}`, () => {
  let host: DockerHost;
  let original = "";
  const listOwners = (path: string) =>
    host.shell(`cd ${path} && stat -c '%n %u:%g' . * && /usr/sbin/getcap -n *`);
  const inShoal = (name: string) => `${host.node.dataRoot}/volumes/${name}/_data`;
  /** Writes to each mount, and returns the owners that the containers see. */
  const use = async (engine: Pick<DockerHost, "docker">) => {
    const task = await engine.docker("ps", "-qf", "name=db.1");
    const script = "for d in /v/*; do echo row >> $d/rows; done; stat -c '%n %u:%g' /v/* /v/*/*";
    const names = ["app", "plain", "shared", "sharer", "foreign", task];
    const owners: string[] = [];
    for (const name of names) owners.push(await engine.docker("exec", name, "sh", "-ec", script));
    return [
      ...owners,
      await engine.docker("exec", task, "cat", "/run/secrets/key", "/proc/1/uid_map"),
    ];
  };
  let expected: readonly string[] = [];

  beforeAll(async () => {
    host = await DockerHost.create("import-userns", 1, null);
    const { folder, address } = host.node;
    await host.node.isolateAccounts();
    await host.shell(`set -e; chmod 755 ${folder}
      printf 'daemon:300000:1000\\ndaemon:200000:64536\\n' > /etc/subuid
      echo daemon:400000:65536 > /etc/subgid
      ip link add own0 type bridge; ip address add 10.198.0.1/24 dev own0; ip link set own0 up`);
    await host.start({
      canRename: true,
      dockerSettings: { "userns-remap": "daemon", bridge: "own0" },
    });
    await host.docker("import", await busyboxTar(folder), "busybox");
    const volumes = `${host.dockerRoot}/300000.400000/volumes`;
    original = `${volumes}/app/_data`;
    const run = (options: string) => `docker run -d --stop-signal=KILL ${options} busybox sleep 1d`;
    await host.shell(`set -e; install -d -m 700 -o 300000 -g 400000 ${folder}/bound
      ${run(`--name=app -v app:/v/app -v empty:/www -v ${folder}/bound:/v/bound`)}
      ${run("--name=plain --userns=host -v plain:/v/plain")}
      ${run("--name=shared -v shared:/v/shared")}
      ${run("--name=sharer --userns=host -v shared:/v/shared")}
      ${run("--name=foreign -v foreign:/v/foreign")}
      touch ${volumes}/foreign/_data/of-root
      docker exec app sh -c 'touch /v/app/cap; chown 1005:7 /v/app/cap'
      /usr/sbin/setcap -n 300000 cap_net_raw+ep ${original}/cap
      docker swarm init --advertise-addr ${address}; echo value | docker secret create key -
      docker service create -q --name=db --no-resolve-image --stop-signal=KILL --secret=key --mount=src=db,dst=/v/db busybox sleep 1d`);
    expected = await use(host);
  });
  afterAll(() => host.node.destroy());

  test("check names the settings that shoald lacks", async () => {
    const refusal = await host.expectImport(1, "check");
    expect(refusal).toContain(`set "userns-remap" to dockerd's value`);
    expect(refusal).toContain('set "bridge": "own0" and "fixed-cidr"');
    await host.node.stop();
    await host.node.start("--userns-remap=daemon", "--bridge=own0", "--fixed-cidr=10.198.0.128/25");
    expect(await host.expectImport(0, "check")).toContain("to convert the owners");
    await host.expectImport(0, "prepare");
  });

  test("a volume whose directory belongs to the host's root does not switch", async () => {
    await host.shell(`chown 0 ${original}`);
    await host.follow(await host.expectImport(1, "switch app"), "chown");
    expect(await use(host)).toEqual(expected);
  });

  test("containers see the same owners after the switch and after going back", async () => {
    await host.expectImport(0, `switch ${groups}`);
    expect(await use(host.node)).toEqual(expected);
    await host.node.docker("exec", "app", "touch", "/www/new");
    await host.node.docker("cp", `${host.node.folder}/docker.json`, "app:/www/copied");
    await host.expectImport(0, `back ${groups}`);
    expect(await use(host)).toEqual(expected);
    expect(await host.docker("exec", "app", "sh", "-c", "stat -c %u:%g /www /www/*")).toBe(
      "0:0\n0:0\n0:0",
    );
  }, 180_000);

  test("finish converts the owners in a copy, and leaves the original", async () => {
    const before = await listOwners(original);
    await host.expectImport(0, `switch ${groups}`);
    expect(await host.expectImport(0, "finish")).toMatch(
      /foreign .* keeps its shifted owners.*of-root/,
    );
    expect(await use(host.node)).toEqual(expected);
    expect(await host.node.docker("exec", "app", "grep", "-c", "row", "/v/app/rows")).toBe("5");
    expect(await listOwners(inShoal("app"))).toBe(
      ". 0:0\ncap 1005:7\nrows 0:0\ncap cap_net_raw=ep",
    );
    expect(await listOwners(inShoal("db"))).toBe(". 0:0\nrows 0:0");
    expect(await listOwners(original)).toBe(before);
  }, 180_000);

  test("a converted volume works with the IDs of a stack, and a shifted one is refused", async () => {
    const { node } = host;
    const create = (name: string) =>
      node.docker(
        ...[
          "service",
          "create",
          "-d",
          `--name=own-${name}`,
          "-l=shoal.userns=on",
          "--no-resolve-image",
        ],
        ...[`--mount=src=${name},dst=/v`, "busybox", "sh", "-c", "touch /v/own && exec sleep 1d"],
      );
    await create("app");
    await expect.poll(() => listOwners(inShoal("app")), { timeout: 30_000 }).toContain("own 0:0");
    await create("shared");
    await expect
      .poll(async () => JSON.stringify(await node.tasks("own-shared")), { timeout: 30_000 })
      .toContain("its owners are shifted");
  });
});
