/**
 * Verifies that an image pushed to one manager's registry can be pulled from another manager after
 * the first is lost. Uses two real daemons and the Docker CLI.
 */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const registry = "127.0.0.1:5000";
const isRoot = process.getuid?.() === 0;

describe.skipIf(!isRoot)("the registries of two managers (needs root)", () => {
  let first: LoneNode;
  let second: LoneNode;

  beforeAll(async () => {
    first = await LoneNode.create("registry1");
    second = await LoneNode.create("registry2", 2, first);
    await Promise.all([first, second].map((node) => node.start("--registry", registry)));
  });
  afterAll(async () => {
    await second?.destroy();
    await first?.destroy();
  });

  /** Runs the Docker CLI inside the node's namespaces, where the registry is reachable. */
  const docker = (node: LoneNode, ...args: string[]) =>
    node.inside("env", `DOCKER_HOST=unix://${node.socket}`, "docker", ...args);

  /** Returns the repositories in the second manager's registry. */
  const repositories = async (): Promise<string[]> => {
    const script = `console.log(await (await fetch("http://${registry}/v2/_catalog")).text())`;
    const said = await second.inside(process.execPath, "--input-type=module", "-e", script);
    return JSON.parse(said).repositories;
  };

  // Push one image before `swarm init` and one after it.
  beforeAll(async () => {
    await first.loadBusybox();
    for (const name of ["before", "after"]) {
      await docker(first, "tag", "busybox", `${registry}/team/${name}:1`);
    }
    await docker(first, "push", "--quiet", `${registry}/team/before:1`);
    await first.init();
    const token = await first.docker("swarm", "join-token", "--quiet", "manager");
    await second.docker("swarm", "join", "--token", token, `${first.address}:2377`);
    await docker(first, "push", "--quiet", `${registry}/team/after:1`);
    // Both names refer to one image, so its files may arrive before the second name does.
    await until("the second manager to have it all", async () => {
      const files = await second.inside("ls", `${second.dataRoot}/images/blobs/sha256`);
      return (await repositories()).length === 2 && files.split("\n").length === 3 ? true : null;
    });
  });

  test("images pushed before and after swarm init survive the loss of the manager that received them", async () => {
    await first.stop("KILL");
    onTestFinished(async () => {
      await first.start("--registry", registry);
      await until("a majority", () => second.nodes());
    }, 60_000);
    for (const name of ["before", "after"]) {
      const image = `${registry}/team/${name}:1`;
      await docker(second, "pull", "--quiet", image);
      const said = await docker(second, "run", "--rm", "--network", "none", image, "echo", "here");
      expect(said).toBe("here");
    }
  });

  const at = (name: string) => `${registry}/team/${name}:1`;
  const runs = (image: string) =>
    docker(second, "run", "--rm", "--network", "none", image, "echo", "here");
  const hasClients = ["skopeo", "podman"].every((name) => existsSync(`/usr/bin/${name}`));

  test.skipIf(!hasClients)("skopeo and podman pull and push (needs both)", async () => {
    const layout = `oci:${second.folder}/layout:1`;
    await second.inside(
      "skopeo",
      "copy",
      "--src-tls-verify=false",
      `docker://${at("after")}`,
      layout,
    );
    await second.inside(
      "skopeo",
      "copy",
      "--dest-tls-verify=false",
      layout,
      `docker://${at("skopeo")}`,
    );
    const places = ["root", "runroot", "tmpdir"].map(
      (name) => `--${name}=${second.folder}/${name}`,
    );
    const podman = (verb: string, ...args: string[]) =>
      second.inside(
        "podman",
        ...places,
        "--storage-driver=vfs",
        verb,
        "--tls-verify=false",
        ...args,
      );
    await podman("pull", at("skopeo"));
    await podman("push", at("skopeo"), at("podman"));
    expect(await runs(at("podman"))).toBe("here");
  });

  test("Debian's registry mirrors an image from Shoal's registry", async () => {
    const settings = `{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5001"}, proxy: {remoteurl: "http://${registry}"}}`;
    const file = `${second.folder}/mirror.yml`;
    const serve = `setsid docker-registry serve ${file} >/dev/null 2>&1 </dev/null &`;
    await second.inside("sh", "-c", `echo '${settings}' > ${file}; ${serve}`);
    expect(await until("the mirror", () => runs("127.0.0.1:5001/team/after:1"))).toBe("here");
  });
});
