/** Finds faults of accessibility and layout in the page that a browser shows. */
import { join } from "node:path";
import axe from "axe-core";
import type { Browser } from "./browser.ts";

export interface Appearance {
  readonly width: number;
  readonly theme: "light" | "dark";
}

/** Each size and each theme once. */
export const basicAppearances: readonly Appearance[] = [
  { width: 390, theme: "dark" },
  { width: 1280, theme: "light" },
];
export const allAppearances: readonly Appearance[] = [
  { width: 390, theme: "light" },
  { width: 1280, theme: "dark" },
  ...basicAppearances,
];

const pictures = process.env["SHOAL_PICTURES"];

const listViolations = `axe.run({ resultTypes: ["violations"], preload: false }).then(({ violations }) =>
  violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .map(({ id, nodes: [node] }) => id + " at " + node.html.slice(0, 160) + ": " + node.failureSummary))`;

/** A word is broken if its letters are on more than one line. */
const listBrokenWords = String.raw`[...document.querySelectorAll("table")].flatMap((table) => {
  const [texts, range] = [document.createTreeWalker(table, NodeFilter.SHOW_TEXT), new Range()];
  const faults = [];
  while (texts.nextNode()) {
    for (const { 0: word, index } of texts.currentNode.data.matchAll(/\w{2,}/g)) {
      range.setStart(texts.currentNode, index);
      range.setEnd(texts.currentNode, index + word.length);
      const lines = new Set([...range.getClientRects()].map(({ top }) => top));
      if (lines.size > 1) faults.push("a table breaks the word " + word);
    }
  }
  return faults;
})`;

/** Resolves when the page has been painted in this size and with this theme of the system. */
export async function setAppearance(browser: Browser, { width, theme }: Appearance): Promise<void> {
  await browser.resize(width, 800, theme === "dark");
  await browser.evaluate(
    "new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))",
  );
}

/**
 * Returns the serious and critical violations that axe-core reports, horizontal overflow of the
 * page, and broken words in tables. If SHOAL_PICTURES names a directory, it saves screenshots there.
 */
export async function auditPage(
  browser: Browser,
  name: string,
  appearances: readonly Appearance[] = basicAppearances,
): Promise<string[]> {
  if (await browser.evaluate("window.axe === undefined")) await browser.evaluate(`${axe.source};0`);
  const faults: string[] = [];
  for (const appearance of appearances) {
    const label = `${name}-${appearance.width}-${appearance.theme}`;
    await setAppearance(browser, appearance);
    const found = await browser.evaluate<string[]>(listViolations);
    found.push(...(await browser.evaluate<string[]>(listBrokenWords)));
    const width = await browser.evaluate<number>("document.documentElement.scrollWidth");
    if (width > appearance.width) found.push(`the page is ${width} pixels wide`);
    faults.push(...found.map((fault) => `${label}: ${fault}`));
    if (pictures !== undefined) await browser.screenshot(join(pictures, `${label}.png`));
  }
  return faults;
}
