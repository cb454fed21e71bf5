/** Operates the dashboard in a browser. Set SHOAL_PICTURES to a directory to save screenshots. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "vitest";
import type { Browser } from "./browser.ts";
import { isLong } from "./command.ts";
import { auditPage } from "./page-audit.ts";

export const hasBrowser: boolean = spawnSync("chromium", ["--version"]).status === 0;
/** Text that must stay text on every page. */
export const markup = "<img src=x onerror=window.injected=true>";
const pictures = process.env["SHOAL_PICTURES"];

export class DashboardPage {
  readonly #browser: Browser;

  constructor(browser: Browser) {
    this.#browser = browser;
  }

  readText(selector: string): Promise<string> {
    const element = `document.querySelector(${JSON.stringify(selector)})`;
    return this.#browser.evaluate(`${element}?.innerText ?? ""`);
  }

  /** Waits until the text of the first element that matches `selector` matches `pattern`. */
  async expectText(selector: string, pattern: RegExp | string, timeout = 30_000): Promise<void> {
    await expect.poll(() => this.readText(selector), { timeout }).toMatch(pattern);
  }

  async open(path: string): Promise<void> {
    await this.#browser.evaluate(`location.hash = ${JSON.stringify(`#${path}`)}`);
  }

  /** Opens the path, and waits until all of its sections have their data. */
  async load(path: string): Promise<void> {
    await this.open(path);
    await this.#browser.evaluate(
      "new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)))",
    );
    await this.#browser.until("!/Loading…|Searching…/.test(document.body.innerText)");
  }

  /** Returns the paths of the dashboard to which the elements that match `scope` link. */
  listLinks(scope: string): Promise<string[]> {
    return this.#browser.evaluate(
      `[...document.querySelectorAll('${scope} a[href^="#/"]')].map(({ hash }) => hash.slice(1))`,
    );
  }

  /** Fills in the fields by name, and clicks the button with this text. */
  async submit(fields: Readonly<Record<string, string>>, button: string): Promise<void> {
    for (const [name, value] of Object.entries(fields)) await this.#browser.fill(name, value);
    await this.#browser.click(button, "main form");
  }

  /** Confirms the dialog, and closes it if it then shows warnings. */
  async confirm(action: string): Promise<void> {
    await this.#browser.click(action, "dialog");
    await this.#browser.until(`!document.querySelector("dialog .main")`);
    await this.#browser.evaluate(`document.querySelector("dialog")?.close()`);
    await this.#browser.until(`!document.querySelector("dialog")`);
  }

  /**
   * Checks at each width that the page does not scroll sideways and has not executed users' text.
   * A phone gets the dark colors. The long tests also audit the page in the state that it has reached.
   */
  async checkLayout(name: string, widths: readonly number[] = [390, 1280]): Promise<void> {
    for (const width of widths) {
      await this.#browser.resize(width, 800, width < 600);
      await this.#browser.until(`document.documentElement.scrollWidth <= ${width}`);
      if (isLong) {
        const theme = width < 600 ? "dark" : "light";
        expect.soft(await auditPage(this.#browser, name, [{ width, theme }])).toEqual([]);
      }
      if (isLong || pictures === undefined) continue;
      await this.#browser.screenshot(join(pictures, `${name}-${width}.png`));
    }
    const isText = `document.querySelector("img") === null && !window.injected`;
    expect(await this.#browser.evaluate(isText)).toBe(true);
  }
}
