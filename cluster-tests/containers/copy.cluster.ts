/**
 * Verifies that `docker cp` puts each file at the same path and with the same owner as dockerd
 * does. Uses one node with a running and a stopped container.
 */
import { mkdir, mkdtemp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { must } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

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

describe("into a container", () => {
  test.each([
    [["-a"], "nobody", "65534:65534"],
    [["-a"], "7:8", "7:8"],
    [["-a"], "", "1234:1235"],
    [[], "nobody", "1234:1235"],
  ])("cp %j with the user %j sets the owner %s", async (flags, user, owner) => {
    const source = await scratch();
    await writeFile(join(source, "file"), "");
    await must("chown", ["-R", "1234:1235", source]);
    await must("chmod", ["755", source]);
    const look = ["busybox", "stat", "-c", "%u:%g", "/in", "/in/file"];
    const id = await node.docker("create", "--network", "none", "--user", user, ...look);
    await node.docker("cp", ...flags, source, `${id}:/in`);
    expect(await node.docker("start", "-a", id)).toBe(`${owner}\n${owner}`);
  });

  test("a file replaces an empty directory unless the client forbids it", async () => {
    const source = await scratch();
    await writeFile(join(source, "sub"), "file");
    await must("tar", ["-C", source, "-cf", join(source, "tar"), "sub"]);
    const body = await readFile(join(source, "tar"));
    const headers = { "Content-Type": "application/x-tar" };
    const put = (query: string) =>
      node.call("PUT", `/containers/running/archive?path=/app${query}`, body, { headers });
    expect((await put("&noOverwriteDirNonDir=true")).message).toContain(
      "cannot overwrite directory",
    );
    expect((await put("")).message).toMatch(/directory not empty/i);
    await node.docker("exec", "running", "rm", "/app/sub/README");
    expect((await put("")).status).toBe(200);
    expect(await node.docker("exec", "running", "cat", "/app/sub")).toBe("file");
  });

  test("the working directory exists before the first start", async () => {
    const file = join(await scratch(), "Makefile");
    await writeFile(file, "all:");
    const options = ["--network", "none", "-v", "/cache", "-w", "/src/app"];
    const create = ["create", ...options, "busybox", "cat", "Makefile"];
    expect(await node.docker("diff", await node.docker(...create))).toBe("A /src\nA /src/app");
    const id = await node.docker(...create);
    await node.docker("cp", file, `${id}:/src/app/`);
    expect(await node.docker("start", "-a", id)).toBe("all:");
  });

  test.each([
    ["/missing/parent/file", "Could not find the file /missing/parent"],
    ["/etc/file", "container rootfs is marked read-only"],
  ])("a read-only container refuses %s", async (path, message) => {
    const file = join(await scratch(), "file");
    await writeFile(file, "");
    const id = await node.docker("create", "--network", "none", "--read-only", "busybox", "true");
    expect((await node.dockerRun("cp", file, `${id}:${path}`)).err).toContain(message);
  });

  test("an empty body changes nothing", async () => {
    const answer = await node.call("PUT", "/containers/running/archive?path=/app", "");
    expect(answer).toMatchObject({ status: 200 });
  });
});

test.each(["/mounted", "/read-only", "/etc/hosts"])(
  "a copy onto %s leaves the mount",
  async (path) => {
    const folder = await scratch();
    const [source, other] = [join(folder, "source"), join(folder, "other")];
    await Promise.all([writeFile(source, "old"), writeFile(other, "new")]);
    const mounts = ["-v", `${source}:/mounted`, "-v", `${source}:/read-only:ro`];
    const id = await node.docker(
      "run",
      "-d",
      "--network=none",
      ...mounts,
      "busybox",
      "sleep",
      "1d",
    );
    await expect(node.docker("cp", other, `${id}:${path}`)).rejects.toThrow(/resource busy/);
    expect(await node.docker("exec", id, "grep", "-c", ` ${path} `, "/proc/mounts")).toBe("1");
    expect(await readFile(source, "utf8")).toBe("old");
  },
);

test("a copy from a stopped container follows the image's link inside the container", async () => {
  const folder = await scratch();
  const [source, hostFile, copy] = [join(folder, "a"), join(folder, "b"), join(folder, "c")];
  await Promise.all([writeFile(source, "mounted"), writeFile(hostFile, "host")]);
  await node.docker("run", "--network=none", "--name=link", "busybox", "ln", "-s", hostFile, "/l");
  await node.docker("commit", "link", "with-link");
  const id = await node.docker("create", "--network=none", "-v", `${source}:/l`, "with-link");
  await node.docker("cp", "-L", `${id}:/l`, copy);
  expect([await readFile(hostFile, "utf8"), await readFile(copy, "utf8")]).toEqual([
    "host",
    "mounted",
  ]);
});
