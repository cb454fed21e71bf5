/** Generates the words of instructions: variables, quotes and escapes. */
import type { Draw } from "../../differential/draw.ts";

/** Few names, so that their declarations meet. */
export function drawName(draw: Draw): string {
  return draw.one("A", "A", "A", "B", "B", "C");
}

function drawPattern(draw: Draw): string {
  return draw.one("*.", ".*", "*/", "/*", "?", "a", "*", "v", "o", "\\*", "'*'", "[a]", "$B", "-*");
}

export function drawSubstitution(draw: Draw, depth = 0): string {
  const name = draw.chance(8) ? draw.one("UNSET", "TARGETARCH", "PATH", "1") : drawName(draw);
  const word = () =>
    depth < 2 && draw.chance(30)
      ? drawSubstitution(draw, depth + 1)
      : draw.one("x", "", "'y'", '"z"');
  const search = () => draw.one("a", "o", ".", "?", "*.", "a*", "\\/", "\\*", "$B");
  return draw.weighted<() => string>([
    [100, () => `$${name}`],
    [50, () => `\${${name}}`],
    [50, () => `\${${name}${draw.one(":-", "-", ":+", "+")}${word()}}`],
    [25, () => `\${${name}${draw.one("#", "##", "%", "%%")}${drawPattern(draw)}}`],
    [15, () => `\${${name}${draw.one("/", "//")}${search()}/${draw.one("_", "", "'q'", "\\.")}}`],
    [1, () => `\${${name}${draw.one("?", ":?")}missing}`],
  ])();
}

/** Returns a word without unquoted spaces. */
export function drawValue(draw: Draw): string {
  const part = () =>
    draw.weighted<() => string>([
      [
        40,
        () => draw.one("one", "two", "v1.2.3", "a/b.tar.gz", "dir", "x-y", "ü", "7", "a=b", "a*b"),
      ],
      [30, () => drawSubstitution(draw)],
      [
        10,
        () => `"${draw.one("p q", "it's", 'a\\"b', "\\n", "\\\\", "")}${drawSubstitution(draw)}"`,
      ],
      [8, () => draw.one("'$A'", "'a b'", "'\"'", "''", '""', "'\\'")],
      [8, () => draw.one("\\$A", "a\\ b", "\\\\x", '\\"', "#x", "<<x", "$/", "\\n")],
    ])();
  return part() + (draw.chance(30) ? part() : "");
}

/** Returns lines as people put them into configuration files and scripts. */
export function drawText(draw: Draw): readonly string[] {
  const line = () =>
    draw.one(
      '{"name": "a b", "debug": false}',
      `value=${drawSubstitution(draw)}`,
      `quoted="${drawSubstitution(draw)}" single='$B'`,
      "# it's a comment",
      'exec "\\$@"',
      "\tindented",
      "  spaces  ",
      "",
      "back\\\\slash \\n",
      "continued \\",
      "price: 5$ ",
      "FROM here",
    );
  return [...Array.from({ length: 1 + draw.below(3) }, line), "end"];
}
