/** A headless Chromium for dashboard tests, controlled through the DevTools protocol. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";

const startMsMax = 120_000;
const answerMsMax = 30_000;
const askEveryMs = 50;

interface Answer {
  readonly id?: number;
  readonly method?: string;
  readonly result?: Record<string, unknown>;
  readonly error?: { readonly message: string };
  /** The parameters of an event notification. */
  readonly params?: {
    readonly exceptionDetails?: { readonly exception?: { readonly description?: string } };
    readonly entry?: { readonly text: string; readonly url?: string };
  };
}

export class Browser {
  readonly #process: ChildProcess;
  readonly #folder: string;
  readonly #commands: Writable;
  readonly #waiting = new Map<number, (answer: Answer) => void>();
  /** The page's errors, which are included in test failure messages. */
  readonly troubles: string[] = [];
  #onLoad: () => void = () => {};
  #session: string | undefined;
  #last = 0;
  /** Chromium aborts its requests when another test adds or removes a network interface. */
  #wasScriptAborted = false;

  private constructor(process: ChildProcess, folder: string) {
    this.#process = process;
    this.#folder = folder;
    // A command to a browser that has ended fails by its deadline.
    this.#commands = (process.stdio[3] as Writable).on("error", () => {});
    let rest = "";
    const answers = (process.stdio[4] as Readable).setEncoding("utf8").on("error", () => {});
    answers.on("data", (chunk: string) => {
      const messages = (rest + chunk).split("\0");
      rest = messages.pop() ?? "";
      for (const message of messages) this.#receive(JSON.parse(message) as Answer);
    });
  }

  #receive(answer: Answer): void {
    if (answer.id !== undefined) this.#waiting.get(answer.id)?.(answer);
    if (answer.method === "Page.loadEventFired") this.#onLoad();
    const trouble =
      answer.params?.exceptionDetails?.exception?.description ?? answer.params?.entry?.text;
    if (trouble !== undefined) this.troubles.push(trouble);
    const isScript = /\.m?js$/.test(answer.params?.entry?.url ?? "");
    if (isScript && trouble?.includes("ERR_NETWORK_CHANGED")) this.#wasScriptAborted = true;
  }

  /** Opens an empty page. `command` may add flags, or run Chromium in another network namespace. */
  static async open(command: readonly string[] = ["chromium"]): Promise<Browser> {
    const [program = "", ...args] = command;
    const folder = await mkdtemp(join(tmpdir(), "shoal-browser-"));
    const flags = [
      "--headless=new",
      "--no-sandbox",
      "--disable-gpu",
      "--disable-dev-shm-usage",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--hide-scrollbars",
      "--no-first-run",
    ];
    const own = [`--user-data-dir=${folder}`, "--remote-debugging-pipe", "about:blank"];
    const child = spawn(program, [...args, ...flags, ...own], {
      stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"],
    });
    await once(child, "spawn");
    const browser = new Browser(child, folder);
    await browser.send("Browser.getVersion", {}, null, startMsMax);
    const { targetId } = await browser.send("Target.createTarget", { url: "about:blank" });
    const attached = await browser.send("Target.attachToTarget", { targetId, flatten: true });
    browser.#session = String(attached["sessionId"]);
    await browser.send("Page.enable");
    await browser.send("Runtime.enable");
    await browser.send("Log.enable");
    return browser;
  }

  /** Returns the total CPU time of all browser processes. */
  async processorMs(): Promise<number> {
    const { processInfo } = await this.send("SystemInfo.getProcessInfo", {}, null);
    const processes = processInfo as readonly { readonly cpuTime: number }[];
    return 1000 * processes.reduce((total, { cpuTime }) => total + cpuTime, 0);
  }

  /** Sends a command to the page, or to the browser itself if `session` is null. */
  async send(
    method: string,
    params: object = {},
    session: string | null | undefined = this.#session,
    timeoutMs: number = answerMsMax,
  ): Promise<Record<string, unknown>> {
    this.#last += 1;
    const id = this.#last;
    const answered = new Promise<Answer>((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`${method}: no answer`)), timeoutMs);
      this.#waiting.set(id, (answer) => {
        clearTimeout(timer);
        this.#waiting.delete(id);
        resolve(answer);
      });
    });
    const command = JSON.stringify({ id, method, params, sessionId: session ?? undefined });
    this.#commands.write(`${command}\0`);
    const { result, error } = await answered;
    if (error !== undefined) throw new Error(`${method}: ${error.message}`);
    return result ?? {};
  }

  /** Navigates to `url`, and resolves when the page and its scripts have loaded. */
  async goto(url: string): Promise<void> {
    const loaded = new Promise<void>((resolve) => {
      this.#onLoad = resolve;
    });
    await this.send("Page.navigate", { url });
    await loaded;
  }

  async resize(width: number, height: number, dark = false): Promise<void> {
    const mobile = width < 600;
    const metrics = { width, height, deviceScaleFactor: mobile ? 2 : 1, mobile };
    await this.send("Emulation.setDeviceMetricsOverride", metrics);
    const features = [{ name: "prefers-color-scheme", value: dark ? "dark" : "light" }];
    await this.send("Emulation.setEmulatedMedia", { features });
  }

  /** Evaluates an expression in the page and awaits its result. Rethrows any exception. */
  async evaluate<T>(expression: string): Promise<T> {
    const { result, exceptionDetails } = (await this.send("Runtime.evaluate", {
      expression,
      awaitPromise: true,
      returnByValue: true,
      userGesture: true,
    })) as { result: { value: T }; exceptionDetails?: { exception?: { description?: string } } };
    if (exceptionDetails !== undefined) {
      throw new Error(`${expression}: ${exceptionDetails.exception?.description}`);
    }
    return result.value;
  }

  /** Resolves when the page shows the text, even if a navigation happens first. */
  async untilShown(text: string, timeoutMs = 60_000): Promise<void> {
    await this.until(`document.body?.textContent.includes(${JSON.stringify(text)})`, timeoutMs);
  }

  /**
   * Resolves when the expression is true. It polls, because a navigation would discard observers in
   * the page.
   */
  async until(expression: string, timeoutMs = 60_000): Promise<void> {
    const end = Date.now() + timeoutMs;
    while ((await this.evaluate(expression).catch(() => false)) !== true) {
      if (Date.now() > end) {
        const shown = await this.evaluate<string>("document.body?.innerText.slice(0, 2000)");
        throw new Error(`not so: ${expression}; ${this.troubles.join("; ")}; it shows ${shown}`);
      }
      if (this.#wasScriptAborted) {
        this.#wasScriptAborted = false;
        // The evaluation fails if the page is already navigating.
        await this.evaluate(`document.querySelector("main") === null && location.reload()`).catch(
          () => {},
        );
      }
      await new Promise((resolve) => setTimeout(resolve, askEveryMs));
    }
  }

  /** Waits for an enabled link or button with this text within `scope`, and clicks it. */
  async click(text: string, scope = "body"): Promise<void> {
    await this.until(`(() => {
      const candidates = [...document.querySelectorAll("${scope} :is(a, button):not(:disabled)")];
      const found = candidates.find((element) => element.textContent.trim() === ${JSON.stringify(text)});
      found?.click();
      return found !== undefined;
    })()`);
  }

  /** Sets the value of the form field with this name, as typing or selecting it would. */
  async fill(name: string, value: string): Promise<void> {
    const field = `document.querySelector("[name=${name}]")`;
    await this.until(`${field} !== null`);
    await this.evaluate(`{
      ${field}.value = ${JSON.stringify(value)};
      for (const type of ["input", "change"]) ${field}.dispatchEvent(new Event(type));
    }`);
  }

  /** Waits for the field that matches `selector`, and types the text into it. */
  async type(selector: string, text: string): Promise<void> {
    const field = `document.querySelector(${JSON.stringify(selector)})`;
    await this.until(`(${field}?.focus(), document.activeElement === ${field})`);
    await this.send("Input.insertText", { text });
  }

  /** Types the text into the focused element, and presses Enter. */
  async typeLine(text: string): Promise<void> {
    await this.send("Input.insertText", { text });
    await this.pressEnter();
  }

  async pressEnter(): Promise<void> {
    const enter = { key: "Enter", code: "Enter", windowsVirtualKeyCode: 13 };
    await this.send("Input.dispatchKeyEvent", { type: "keyDown", text: "\r", ...enter });
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...enter });
  }

  async pressKey(key: "Tab" | "Escape"): Promise<void> {
    const event = { key, code: key, windowsVirtualKeyCode: key === "Tab" ? 9 : 27 };
    for (const type of ["keyDown", "keyUp"])
      await this.send("Input.dispatchKeyEvent", { type, ...event });
  }

  async clearCookies(): Promise<void> {
    await this.send("Network.clearBrowserCookies");
  }

  async deleteCookie(name: string, url: string): Promise<void> {
    await this.send("Network.deleteCookies", { name, url });
  }

  /** Saves the files that the page downloads in `directory`. */
  async saveDownloadsIn(directory: string): Promise<void> {
    const behavior = { behavior: "allow", downloadPath: directory };
    await this.send("Browser.setDownloadBehavior", behavior, null);
  }

  /** Saves the whole height of the page, or the visible part while a dialog is open. */
  async screenshot(path: string): Promise<void> {
    const captureBeyondViewport = await this.evaluate(`!document.querySelector("dialog")`);
    const options = { format: "png", captureBeyondViewport };
    const { data } = await this.send("Page.captureScreenshot", options);
    await writeFile(path, Buffer.from(String(data), "base64"));
  }

  async close(): Promise<void> {
    const ended = new Promise((resolve) => this.#process.once("exit", resolve));
    this.#process.kill("SIGKILL");
    await ended;
    await rm(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
