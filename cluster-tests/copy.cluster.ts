/** Goal: `docker cp` puts each file where dockerd puts it, with the same owner. How: one node, a running and a stopped container. */
import { mkdir, mkdtemp, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "./lib/lone-node.ts";

let node: LoneNode;
const scratch = () => mkdtemp(join(node.folder, "copy-"));
const listed = async (path: string) => (await readdir(path, { recursive: true })).sort();

beforeAll(async () => {
  node = await LoneNode.create("copy");
  await node.start();
  await node.loadBusybox();
  const files = "mkdir -p /app/sub; echo a >/app/a.txt; touch /app/sub/README";
  const links = "ln -s app /link; ln -s app/a.txt /first; ln -s first /second";
  for (const name of ["running", "stopped"]) {
    await node.docker("run", "-d", "--network", "none", "--name", name, "busybox", "sleep", "1d");
    await node.docker("exec", name, "sh", "-c", `${files}; ${links}`);
  }
  await node.docker("stop", "-t", "0", "stopped");
});
afterAll(async () => {
  await node?.destroy();
});

describe.each(["running", "stopped"])("out of a %s container", (name) => {
  const contents = ["a.txt", "sub", "sub/README"];
  const directory = ["app", ...contents.map((path) => `app/${path}`)];

  test.each([
    ["/app/.", "new", contents],
    ["/app/.", "existing", contents],
    ["app/./", "new", contents],
    ["/app", "new", contents],
    ["/app/", "existing", directory],
    ["/app/sub/..", "existing", directory],
    ["/link/.", "new", contents],
  ])("%s is copied to a %s directory", async (source, state, expected) => {
    const parent = await scratch();
    if (state === "existing") await mkdir(join(parent, "out"));
    await node.docker("cp", `${name}:${source}`, join(parent, "out"));
    expect(await listed(parent)).toEqual(["out", ...expected.map((path) => `out/${path}`)]);
  });

  test.each(["/", "."])("%s is copied without the kernel's file systems", async (source) => {
    const parent = await scratch();
    await node.docker("cp", `${name}:${source}`, join(parent, "root"));
    expect(await readdir(parent)).toEqual(["root"]);
    expect(await readFile(join(parent, "root/app/a.txt"), "utf8")).toBe("a\n");
    expect(await readdir(join(parent, "root/proc"))).toEqual([]);
  });

  test("-L follows a chain of links", async () => {
    const file = join(await scratch(), "file");
    await node.docker("cp", "-L", `${name}:/second`, file);
    expect(await readFile(file, "utf8")).toBe("a\n");
  });
});
