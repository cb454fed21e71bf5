/** Generates a build context: its files, their modes, and `.dockerignore`. */
import type { Draw } from "../../differential/draw.ts";
import { archives, type DockerfileCase } from "../case.ts";

const longName = `long-${"n".repeat(120)}`;
const files: Readonly<Record<string, string>> = {
  "package.json": "root package\n",
  "pkgs/x/package.json": "package x\n",
  "pkgs/x/i.js": "code x\n",
  "pkgs/x/README.md": "about x\n",
  "pkgs/y/package.json": "package y\n",
  "pkgs/y/i.js": "code y\n",
  "pkgs/y/node_modules/z/package.json": "package z\n",
  "pkgs/y/up": "->../x",
  "README.md": "about\n",
  "dir/absolute": "->/a.txt",
  "dir/broken": "->nowhere",
  "-dash": "dash\n",
  "star*": "star\n",
  cost$A: "dollar\n",
  "dir/line\nbreak": "line break\n",
  [`dir/deep/${longName}`]: "long\n",
  "other/.dockerignore": "*.log\n",
  "other/kept": "kept\n",
  "other/left.log": "ignored\n",
  "secret.txt": "s3cret-value",
  "local.git/config": "not a repository\n",
};

export function drawPathPattern(draw: Draw): string {
  return draw.one(
    ...["*.txt", "**/*.txt", "**.md", "*.md", "deep", "dir/deep", "dir/*", "**/package.json"],
    ...["pkgs/*/i.js", "*/i.js", "**/node_modules", "x", "y/**", "pkgs/**/*.js", "two", "/two"],
    ...["./one.txt", "deep/", "dir", "pkgs", "t??", "[a-b].txt", "p**n", "**", "*", "same*"],
  );
}

export function drawContext(draw: Draw): Pick<DockerfileCase, "files" | "modes"> {
  const rule = () => {
    const pattern = drawPathPattern(draw);
    // Most rules that hide a whole directory would only make the build fail.
    return /^(dir|pkgs|\*+|\*.txt|\*\*\/\*.txt|\[.*)$/.test(pattern) || draw.chance(25)
      ? `!${pattern}`
      : pattern;
  };
  const rules = Array.from({ length: 1 + draw.below(4) }, rule);
  const modes = [
    ...["dir", "dir/deep", "pkgs", "pkgs/y"].map((name) => [name, 0o750, 0o775, 0o2755] as const),
    ...["a.txt", "dir/two", "pkgs/x/i.js"].map((name) => [name, 0o600, 0o755, 0o4755] as const),
  ].flatMap(([name, ...choices]) => (draw.chance(35) ? [[name, draw.one(...choices)]] : []));
  return {
    files: {
      ...files,
      ...Object.fromEntries(Object.keys(archives).map((name) => [name, `@${name}`])),
      ...(draw.chance(30) && { "dir/same": "=>dir/one.txt", "dir/same2": "=>dir/one.txt" }),
      ...(draw.chance(25) && { ".dockerignore": `${rules.join("\n")}\n` }),
    },
    modes: Object.fromEntries(modes),
  };
}
