import { execFileSync } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { expect, test } from "vitest";
import { digestDefinition } from "../digests.ts";
import { sourceBytesMax } from "../model/limits.ts";
import type { ImageSource } from "../model/source.ts";
import { TestProject } from "../testing/project.ts";
import { prepareSource } from "./prepare-source.ts";

const { signal } = new AbortController();

function prepare(project: TestProject, source: ImageSource = project.build("shop_web")) {
  return prepareSource(source, { project: project.directory, known: new Map(), signal });
}

async function listPaths(project: TestProject, source?: ImageSource): Promise<string> {
  const entries = (await prepare(project, source)).lists.get("")?.entries ?? [];
  return entries.map(([path]) => path).join(" ");
}

const digestOf = async (project: TestProject) =>
  digestDefinition((await prepare(project)).definition);

test.each([
  ["COPY a /", "", "a a/1.js a/2.txt"],
  ["COPY a/*.js top /", "", "a a/1.js top"],
  ["COPY --parents **/3.js /", "", "b b/c b/c/3.js"],
  ["COPY --parents **/*.js b/** /", "a/1*", "b b/c b/c/3.js"],
  ["COPY --parents */1.js /", "", "a a/1.js"],
  ["COPY --parents **.txt /", "**.js\n.*\nD*", "a a/2.txt b b/c top"],
  ["RUN --mount=source=b,target=/b true", "", "b b/c b/c/3.js"],
  ["COPY . /", "*\n!b/c/*.js\n!top", "b b/c b/c/3.js top"],
  ["COPY . /", "*\n!**/*.txt", "a a/2.txt"],
  ["ARG A\nCOPY $A /", ".*\nD*\nb", "a a/1.js a/2.txt top"],
  ["COPY a /\nFROM scratch\nCOPY top /", "", "top"],
  ["RUN true", "", ""],
])("%j with the rules %j selects %j", async (instructions, rules, expected) => {
  const project = new TestProject({ "a/1.js": "1", "a/2.txt": "2", "b/c/3.js": "3", top: "" });
  project.write({ Dockerfile: `FROM scratch\n${instructions}`, ".dockerignore": rules });
  expect(await listPaths(project)).toBe(expected);
});

test.each([
  ["m\\xe4rz.csv cannot be sent, because its name", (path: Buffer) => writeFileSync(path, "2")],
  ["m\\xe4rz.csv cannot be sent, because its name", (path: Buffer) => mkdirSync(path)],
  [
    "m.csv cannot be sent, because its target",
    (path: Buffer, link: string) => symlinkSync(path, link),
  ],
])("data/%s is not UTF-8, unless it is ignored", async (message, create) => {
  const project = new TestProject({
    Dockerfile: "FROM scratch\nCOPY data /",
    "data/\ufffd.txt": "",
  });
  create(Buffer.from(project.path("data/m\xe4rz.csv"), "latin1"), project.path("data/m.csv"));
  await expect(prepare(project)).rejects.toThrow(`data/${message} is not UTF-8`);
  project.write({ ".dockerignore": "data/*.csv\n!**/*.txt" });
  expect(await listPaths(project)).toBe("data data/\ufffd.txt");
});

test("the Dockerfile's own ignore file replaces that of the context", async () => {
  const project = new TestProject({ a: "", b: "", ".dockerignore": "a" });
  project.write({ Dockerfile: "FROM scratch\nCOPY a b /", "Dockerfile.dockerignore": "b" });
  expect(await listPaths(project)).toBe("a");
});

test("the digest covers content and the executable bit, but no time, umask or unused file", async () => {
  const files = { Dockerfile: "FROM scratch\nCOPY app /", app: "one", README: "" };
  const first = await digestOf(new TestProject(files));
  const clone = new TestProject({ ...files, README: "other" });
  chmodSync(clone.path("app"), 0o660);
  utimesSync(clone.path("app"), 1, 1);
  expect(await digestOf(clone)).toBe(first);
  chmodSync(clone.path("app"), 0o760);
  expect(await digestOf(clone)).not.toBe(first);
  expect(await digestOf(new TestProject({ ...files, app: "two" }))).not.toBe(first);
});

test("a link is sent as a link, with its target only if that is in the context", async () => {
  const outside = new TestProject({ secret: "" });
  const project = new TestProject({ "real/file": "", "real/other": "" });
  project.write({ Dockerfile: "FROM scratch\nCOPY inner/file outer/secret loop fifo /" });
  symlinkSync("real", project.path("inner"));
  symlinkSync(outside.directory, project.path("outer"));
  symlinkSync("loop", project.path("loop"));
  execFileSync("mkfifo", [project.path("fifo")]);
  expect(await listPaths(project)).toBe("inner loop outer real real/file");
  const context = { kind: "directory", path: project.path("outer") } as const;
  for (const source of [
    project.build("shop_web", { context, dockerfile: { text: "FROM scratch" } }),
    project.build("shop_web", { dockerfile: { path: "outer/secret" } }),
    project.files("shop_files", ["outer/secret"]),
  ]) {
    await expect(prepare(project, source)).rejects.toThrow("leads out of the project");
  }
});

test("an image of files has exactly the listed paths", async () => {
  const project = new TestProject({ "conf/a": "", "conf/b": "" });
  const source = project.files("shop_files", ["conf", "conf/a", "gone"], ["x/y"]);
  expect(await listPaths(project, source)).toBe("conf conf/a x x/y");
});

test("only the earlier images that the needed stages name are dependencies", async () => {
  const project = new TestProject({
    Dockerfile: "ARG B=base\nFROM other\nFROM $B\nCOPY --from=tool / /",
  });
  const localImages = { "base:latest": "shop_base", other: "shop_other" };
  const { dependencies, baseImages } = await prepare(
    project,
    project.build("shop_web", { localImages }),
  );
  expect([[...dependencies], baseImages]).toEqual([[["base", "shop_base"]], ["tool"]]);
});

test("bad input is refused without reading a file", async () => {
  const project = new TestProject({ Dockerfile: "FROM scratch\nCOPY . /", large: "" });
  const context = { kind: "directory", path: project.path("none") } as const;
  const refuses = (source: ImageSource, text: string) =>
    expect(prepare(project, source)).rejects.toThrow(text);
  await refuses(project.build("shop_web", { context }), "none does not exist");
  await refuses(project.build("shop_web", { dockerfile: { path: "x" } }), "x does not exist");
  await refuses(project.build("shop_web", { target: "x" }), "could not be found");
  await refuses(project.build("shop_Web"), "lowercase");
  truncateSync(project.path("large"), sourceBytesMax + 1);
  await refuses(project.build("shop_web"), "reached at large; leave files out with .dockerignore");
});
