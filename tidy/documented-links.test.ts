/** Checks that relative links and their anchors resolve in all Markdown files. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

const generatedDirectories = new Set(["node_modules", "dist", "target"]);

function listMarkdownFiles(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    if (entry.name.startsWith(".") || generatedDirectories.has(entry.name)) return [];
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return listMarkdownFiles(path);
    return entry.name.endsWith(".md") ? [path] : [];
  });
}

function readWithoutCodeBlocks(file: string): string {
  return readFileSync(file, "utf8").replace(/^ *```[\s\S]*?^ *```/gm, "");
}

/** Returns the anchors that GitHub generates for the headings of a file. */
function listAnchors(file: string): string[] {
  return [...readWithoutCodeBlocks(file).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}

function listRelativeLinks(file: string): string[] {
  const prose = readWithoutCodeBlocks(file).replace(/`[^`\n]*`/g, "");
  return [...prose.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, link = ""]) => link)
    .filter((link) => !/^[a-z]+:/.test(link));
}

function resolves(file: string, link: string): boolean {
  const [path = "", anchor] = link.split("#");
  const target = path === "" ? file : join(dirname(file), path);
  if (!existsSync(target)) return false;
  return anchor === undefined || !target.endsWith(".md") || listAnchors(target).includes(anchor);
}

const links = listMarkdownFiles(".").flatMap((file) =>
  listRelativeLinks(file).map((link) => ({ file, link })),
);

test("every relative link resolves to a file and a heading", () => {
  expect(links.length).toBeGreaterThan(0);
  expect(links.filter(({ file, link }) => !resolves(file, link))).toEqual([]);
});

test.each(["missing.md", "docs/operate/nodes.md#missing", "#missing"])(
  "%s is a broken link",
  (link) => {
    expect(resolves("README.md", link)).toBe(false);
  },
);

test("the manual's first page links to every page of the manual", () => {
  const linked = listRelativeLinks("docs/README.md").map((link) =>
    join("docs", link.replace(/#.*/, "")),
  );
  const pages = ["start", "concepts", "operate", "reference"].flatMap((part) =>
    listMarkdownFiles(join("docs", part)),
  );
  expect(pages.length).toBeGreaterThan(0);
  expect(pages.filter((page) => !linked.includes(page))).toEqual([]);
});

test("the index of the design documents links to every one of them", () => {
  const index = "design/README.md";
  const linked = listRelativeLinks(index).map((link) => join("design", link));
  const pages = listMarkdownFiles("design").filter((page) => page !== index);
  expect(pages.length).toBeGreaterThan(0);
  expect(pages.filter((page) => !linked.includes(page))).toEqual([]);
});
