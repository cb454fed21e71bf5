/** Container behavior that must match dockerd's: layer changes, commits, links and inspect output. All tests share one node. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "./lib/lone-node.ts";

let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("parity");
  await node.start();
  await node.loadBusybox();
  await run(
    "base",
    [],
    "busybox",
    "mkdir -p /app/sub/deep; touch /app/sub/a /app/sub/deep/b /app/sub/deep/c",
  );
  await node.docker(
    "commit",
    "-c",
    "ENV STAGE=image",
    "-c",
    "EXPOSE 53/udp 80",
    "-c",
    "VOLUME /store",
    "base",
    "localhost/app",
  );
});
afterAll(async () => {
  await node?.destroy();
});

async function run(
  name: string,
  options: readonly string[],
  image: string,
  script: string,
): Promise<string> {
  return await node.docker(
    "run",
    "--name",
    name,
    "--network",
    "none",
    ...options,
    image,
    "sh",
    "-c",
    script,
  );
}

async function inspect(name: string, field: string): Promise<unknown> {
  return JSON.parse(await node.docker("inspect", "-f", `{{json .${field}}}`, name));
}

describe("diff and commit", () => {
  test("diff lists the files that a replaced directory no longer has", async () => {
    await run(
      "replaced",
      [],
      "localhost/app",
      "rm -r /app/sub; mkdir -p /app/sub/deep; touch /app/sub/deep/b",
    );
    const changes = (await node.docker("diff", "replaced")).split("\n");
    expect(changes.filter((line) => line.includes("/app"))).toEqual([
      "C /app",
      "C /app/sub",
      "D /app/sub/a",
      "C /app/sub/deep",
      "C /app/sub/deep/b",
      "D /app/sub/deep/c",
    ]);
  });

  test("diff lists the mount points of a container, but not those of the engine", async () => {
    await run("mounted", ["-v", "data:/var/lib/db", "--tmpfs", "/scratch"], "busybox", "true");
    expect(await node.docker("diff", "mounted")).toBe(
      "A /scratch\nA /var\nA /var/lib\nA /var/lib/db",
    );
  });

  test("a variable that the container unset stays unset in the committed image", async () => {
    await run("unset", ["-e", "OWN=1", "-e", "STAGE"], "localhost/app", "true");
    await node.docker("commit", "unset", "localhost/unset");
    expect(await inspect("localhost/unset", "Config.Env")).toEqual(["OWN=1", "STAGE"]);
    expect(await run("from-unset", [], "localhost/unset", 'echo "$OWN,$STAGE"')).toBe("1,");
  });
});

test("a directory as the command fails with the words that clients map to exit code 126", async () => {
  const { code, err } = await node.dockerRun("run", "--rm", "--network", "none", "busybox", "/etc");
  expect(code).toBe(126);
  expect(err).toContain("is a directory: permission denied");
});
