/** The daemon creates paths in an image, whose symlinks must never lead it to the host's files. */
import {
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  realpath,
  rm,
  symlink,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createWorkingDirectory, ensureMountTarget } from "./container-root.ts";

/** Returns a container's root with links to a directory beside it, which stands for the host. */
async function createRoot() {
  const base = await realpath(await mkdtemp(join(tmpdir(), "shoal-root-")));
  onTestFinished(() => rm(base, { recursive: true }));
  const [root, host] = [join(base, "root"), join(base, "host")];
  for (const directory of [root, host]) await mkdir(directory);
  await writeFile(join(host, "file"), "host");
  await writeFile(join(root, "own"), "image");
  const links = {
    absolute: host,
    relative: "../host",
    detour: "missing/../absolute",
    localtime: join(host, "file"),
    ...Object.fromEntries(Array.from({ length: 40 }, (_, i) => [`chain${i}`, `chain${i + 1}`])),
    chain40: host,
  };
  for (const [name, target] of Object.entries(links)) await symlink(target, join(root, name));
  const readHost = async () => [await readdir(host), await readFile(join(host, "file"), "utf8")];
  return { root, host, readHost };
}

const untouched = [["file"], "host"];

test.for([
  ["/new/directory", true, "/new/directory"],
  ["/new/file", false, "/new/file"],
  ["/localtime", false, "HOST/file"],
  ["/absolute", true, "HOST"],
  ["/absolute/new", false, "HOST/new"],
  ["/relative/new", true, "/host/new"],
  ["/detour/new", true, "HOST/new"],
] as const)(
  "the mount target %s is created inside the root",
  async ([path, isDirectory, expected]) => {
    const { root, host, readHost } = await createRoot();
    const target = await ensureMountTarget(root, path, isDirectory);
    expect(await readHost()).toEqual(untouched);
    expect(await realpath(target)).toBe(join(root, expected.replace("HOST", host)));
    expect(await (isDirectory ? readdir(target) : readFile(target))).toHaveLength(0);
  },
);

test.for(["/own", "/missing/../own"])(
  "the existing mount target %s keeps its content",
  async (path) => {
    const { root } = await createRoot();
    expect(await readFile(await ensureMountTarget(root, path, false), "utf8")).toBe("image");
  },
);

test("nothing is created behind too many links", async () => {
  const { root, readHost } = await createRoot();
  await createWorkingDirectory(root, "/chain0/work");
  expect(await readHost()).toEqual(untouched);
  await expect(ensureMountTarget(root, "/chain0/new", true)).rejects.toThrow("too many levels");
  expect(await readHost()).toEqual(untouched);
});

test.for(["/absolute/work", "/detour/work"])(
  "the working directory %s is created inside the root",
  async (path) => {
    const { root, host, readHost } = await createRoot();
    await createWorkingDirectory(root, path);
    expect(await readHost()).toEqual(untouched);
    expect(await readdir(join(root, host))).toEqual(["work"]);
  },
);
