/** Generates COPY and ADD. */
import { createHash } from "node:crypto";
import type { Draw } from "../../differential/draw.ts";
import { archives, repository, servedFiles, server } from "../case.ts";
import { drawPathPattern } from "./context.ts";
import { drawText } from "./words.ts";

const contextSources = [
  ...["a.txt", "b.txt", "run.sh", "dir", "dir/", "dir/.", "./dir/deep", "/dir/two", "pkgs", "."],
  ...["*.txt", "d*", "dir/t*", "pkgs/*", "pkgs/*/package.json", "*/*/i.js", "?.txt", "[ab].txt"],
  ...["none*", "dir/none*", "none/*", "link", "dirlink", "dirlink/two", "dirlink/t*", "*link/two"],
  ...[
    "dir/absolute",
    "pkgs/y/up",
    "empty",
    "../a.txt",
    "dir/../b.txt",
    "odd[[]1].txt",
    "grüße.txt",
  ],
  ...[
    "./-d*",
    "cost\\$A",
    "./-dash",
    `\${D:-dir}`,
    `\${UNSET}a.txt`,
    "**/package.json",
    "local.git",
  ],
];
const parentSources = [
  ...[
    "**/package.json",
    "pkgs/*/package.json",
    "pkgs/./y/i.js",
    "./pkgs/./*/i.js",
    "pkgs/*/./i.js",
  ],
  ...["dir/deep", "dir/deep/three.txt", "a.txt", "*.txt", "dir/**", "**/*.txt", "pkgs/**/*.js"],
  ...["link", "dirlink", "dir/./two", "pkgs/y/", "/dir/two", ".", "none*", "**.md", "dir/same*"],
];
/** The stages write below `/out` and `/x`. */
const stageSources = [
  "/out",
  "out/",
  "/out/*",
  "/etc/passwd",
  "/home",
  "/srv",
  "/lib",
  "/x*",
  "/o*/.",
];
const targets = [
  ...[
    "/x/",
    "/x/",
    "/x",
    "/x/y/z",
    "/x/y/",
    "/out/",
    "/out/f",
    "./",
    ".",
    "rel",
    "rel/sub/",
    "../up/",
  ],
  ...[
    "/tmp/",
    "/lib/",
    "/lib/f",
    "/dangling",
    "/srv/shared/new/",
    "/home/app",
    "/x/.",
    "/",
    "/x/$A/",
  ],
];

function drawFlags(draw: Draw): string[] {
  const owners = ["7", "7:8", "app", "app:staff", "0:staff", "nobody:9", `\${UNSET:-5}`, "$UNSET"];
  const modes = ["644", "0750", "4755", "1777", "+x", "u=rwX,go=rX", "go-rwx", "g=u", "a+t,u+s"];
  const flags = draw.options([
    [25, ...owners.map((owner) => `--chown=${owner}`)],
    [2, "--chown=missing", "--chown=app:missing", "--chown=:50", "--chown=root:root"],
    [20, ...modes.map((mode) => `--chmod=${mode}`), `--chmod=\${UNSET:-700}`, "--chmod=$UNSET"],
    [12, "--link", "--link=true", "--link=false"],
  ]);
  for (let count = draw.chance(20) ? 1 + draw.below(3) : 0; count > 0; count--) {
    const pattern = draw.chance(5) ? `\${UNSET:-two}` : drawPathPattern(draw);
    flags.push(`--exclude=${count === 1 && draw.chance(40) ? "!" : ""}${pattern}`);
  }
  return flags;
}

function drawSources(draw: Draw, choices: readonly string[]): string[] {
  return Array.from({ length: draw.chance(25) ? 2 : 1 }, () => draw.one(...choices));
}

/** `sources` are the names that `--from` can have. */
export function drawCopy(draw: Draw, sources: readonly string[]): string {
  const flags = drawFlags(draw);
  const target = draw.one(...targets);
  const format = (name: string, words: readonly string[]) =>
    [name, ...flags, ...words, target].join(" ");
  return draw.weighted<() => string>([
    [35, () => format(draw.one("COPY", "COPY", "ADD"), drawSources(draw, contextSources))],
    [20, () => format("COPY", ["--parents", ...drawSources(draw, parentSources)])],
    [
      15,
      () => {
        const from = draw.one(...sources);
        const paths = drawSources(draw, from === "other" ? [".", "kept", "*"] : stageSources);
        return format("COPY", [`--from=${from}`, ...draw.some(25, "--parents"), ...paths]);
      },
    ],
    [
      3,
      () => {
        const words = [draw.one("with space.txt", "dir", "with*"), draw.one("/x y/", "/x/a b")];
        return ["COPY", ...flags, JSON.stringify(words)].join(" ");
      },
    ],
    [
      20,
      () => {
        const heredocs = ["EOF", ...draw.some(20, "two.conf")].map((name) =>
          drawHeredoc(draw, name),
        );
        const words = [...draw.some(10, "a.txt"), ...heredocs.map(({ word }) => word)];
        const bodies = heredocs.flatMap(({ end }) => [...drawText(draw), end]);
        return [format(draw.one("COPY", "COPY", "ADD"), words), ...bodies].join("\n");
      },
    ],
    [
      10,
      () => {
        const unpack = draw.options([[20, "--unpack=false", "--unpack"]]);
        return format("ADD", [
          ...unpack,
          ...drawSources(draw, [...Object.keys(archives), "*.tgz"]),
        ]);
      },
    ],
    [8, () => format("ADD", drawDownload(draw))],
    [2, () => format("ADD", [repository + draw.one("", "#v1", "#main:sub", "#:sub")])],
  ])();
}

export function drawHeredoc(draw: Draw, name: string): { word: string; end: string } {
  const dash = draw.chance(20) ? "-" : "";
  const quoted = draw.one(name, name, name, `'${name}'`, `"${name}"`, `\\${name}`);
  return { word: `<<${dash}${quoted}`, end: `${dash && "\t"}${name}` };
}

function drawDownload(draw: Draw): readonly string[] {
  if (draw.chance(30)) {
    const sum = createHash("sha256")
      .update(servedFiles["file.txt"] ?? "")
      .digest("hex");
    return [`--checksum=sha256:${draw.one(sum, `\${UNSET:-${sum}}`)}`, `${server}/file.txt`];
  }
  const path = draw.one("", "/", "/file.txt", "/file.txt?a=b", "/a%20b.txt", "/sub/", "/files.tgz");
  return [...draw.some(30, "--unpack"), server + path];
}
