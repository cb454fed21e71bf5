/** Follows a slow stack to its cause in headless Chromium, with the input events of a mouse and a finger. */

import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Browser } from "../../cluster-tests/lib/browser.ts";
import { isLong } from "../../cluster-tests/lib/command.ts";
import { DashboardPage, hasBrowser, markup } from "../../cluster-tests/lib/dashboard-page.ts";
import {
  type Appearance,
  allAppearances,
  auditPage,
  basicAppearances,
  setAppearance,
} from "../../cluster-tests/lib/page-audit.ts";
import { serveSlowStack, stackFile, toImageId } from "./testing/slow-stack.ts";

const canRun = hasBrowser && existsSync("dist/src/dashboard/page/main.js");
if (!canRun)
  process.stdout.write("SKIPPED: the page of a stack, which needs chromium and a build\n");
const appearances = isLong ? allAppearances : basicAppearances;
const timeoutMs = 90_000;
const labeled = (label: string) => `[aria-label='${label}']`;
const state = labeled("State of the stack");

describe.skipIf(!canRun)("the page of a stack", { timeout: timeoutMs }, () => {
  let browser: Browser;
  let page: DashboardPage;
  let isTouch = false;
  beforeAll(async () => {
    browser = await Browser.open();
    page = new DashboardPage(browser);
  }, timeoutMs);
  afterAll(() => browser.close());

  async function open(appearance: Appearance) {
    const { stack, dashboard } = await serveSlowStack(markup);
    onTestFinished(() => dashboard.close());
    isTouch = appearance.width < 600;
    await browser.send("Emulation.setTouchEmulationEnabled", { enabled: isTouch });
    await setAppearance(browser, appearance);
    await browser.goto(await dashboard.link());
    await browser.until(`document.querySelector("main a[href='#/stacks/st']") !== null`);
    return stack;
  }

  /** Presses the element at one share of its width, and releases it at another. */
  async function press(selector: string, from = 0.5, to = from): Promise<void> {
    const element = `document.querySelector("${selector}")`;
    await browser.until(`${element}?.getBoundingClientRect().width > 0`);
    const box = await browser.evaluate<DOMRect>(
      `${element}.scrollIntoView({ block: "center" }), ${element}.getBoundingClientRect().toJSON()`,
    );
    for (const [touch, mouse, share] of [
      ["touchStart", "mousePressed", from],
      ["touchMove", "mouseMoved", to],
      ["touchEnd", "mouseReleased", to],
    ] as const) {
      const point = { x: box.x + share * box.width, y: box.y + box.height / 2 };
      await (isTouch
        ? browser.send("Input.dispatchTouchEvent", { type: touch, touchPoints: [point] })
        : browser.send("Input.dispatchMouseEvent", {
            type: mouse,
            ...point,
            button: "left",
            clickCount: 1,
          }));
    }
  }

  async function audit(name: string, appearance: Appearance): Promise<void> {
    expect.soft(await auditPage(browser, name, [appearance])).toEqual([]);
    expect(await browser.evaluate(`document.querySelector("main img") === null`)).toBe(true);
  }

  test.each(appearances)(
    "leads from the first page to the rollback in four clicks ($width, $theme)",
    async (appearance) => {
      const stack = await open(appearance);
      await press("main a[href='#/stacks/st']");
      await page.expectText("[data-chart=Latency]", "p95 900 ms, peak");
      await page.expectText(state, "healthy");
      await page.expectText(state, `4f2a9c1 Add the search ${markup}`);
      const services = `document.querySelector("${labeled("Services")}")`;
      expect(await browser.evaluate(`${services}.getBoundingClientRect().bottom`)).toBeLessThan(
        700,
      );
      await audit("stack", appearance);
      await press(".marks a[href*='revision=2']");
      await page.expectText(labeled("Deployment"), `Add the search ${markup}`);
      await page.expectText(labeled("Changes"), /st_web\s+image\s+app@sha256:1+ → app@sha256:2+/);
      await page.expectText(labeled("Phases"), /Running release steps\s+2\.\d s/);
      await page.expectText(labeled("Log lines"), `slow query ${markup}`);
      await audit("deployment", appearance);
      await press(`${labeled("Deployment")} > .controls button`);
      await page.expectText("dialog", "The stack returns to revision 1");
      await press("dialog .main");
      await page.expectText(state, "Revision 3 (rollback to revision 1)");
      await stack.settle();
      expect(stack.images("st_web")).toEqual([`app@${toImageId(1)}`]);
    },
  );

  test.each(appearances)(
    "shows the paths, requests and logs of a selected range ($width, $theme)",
    async (appearance) => {
      await open(appearance);
      await page.open("/stacks/st");
      await page.expectText(state, "healthy");
      await press("[data-chart=Latency] .u-over", 0.75, 0.95);
      await page.expectText(labeled("Slowest paths"), `/search/${markup}`);
      await page.expectText(labeled("Log lines"), "slow query");
      await page.expectText(labeled("Events"), /Revision 2(?!.*Revision 1)/s);
      await audit("stack-range", appearance);
      await browser.click("Failing (5xx)");
      await page.expectText(".requests tbody", /^(?!.*search).*502/s);
      await browser.click("Slow (500 ms or more)");
      await page.expectText(".requests tbody", /^(?!.*cart).*900 ms/s);
      await browser.fill("from", "41d");
      await browser.fill("to", "");
      await browser.type("[name=to]", "40d");
      await browser.pressEnter();
      await page.expectText(".history", "There is no data from");
      await page.expectText(labeled("Log lines"), "No lines match");
    },
  );

  test("shows the output and phases of a deployment, aborts it, and cannot remove an unknown stack", async () => {
    const appearance = { width: 1280, theme: "dark" } as const;
    const stack = await open(appearance);
    await page.open("/stacks/st/history");
    await browser.click("Revision 2");
    await page.expectText(labeled("Release steps"), "complete st_web step 1 of 1");
    await press(`${labeled("Builds")} summary`);
    await page.expectText(labeled("Builds"), `RUN make ${markup}`);
    await stack.begin(stackFile(3, "slow"));
    await browser.click("Revision 3", state);
    await stack.settle();
    await page.expectText(".phases [aria-current]", "Running release steps");
    await page.expectText(labeled("Release steps"), /running.*migrating/s);
    await audit("deployment-running", appearance);
    await browser.click("Abort", state);
    await page.confirm("Abort");
    await page.expectText(".deployment .headline", /Revision 3\s+rolled back/);

    await page.open(`/services/${stack.service("st_web").id}/usage`);
    await page.expectText(".charts", /CPU.*Memory.*Replicas.*Restarts/s);
    await page.expectText(".sizing", "shoal service update --limit-cpu 2 st_web");
    // Over 30 days, both deployments share a mark, which zooms in until each has its own.
    await page.open("/stacks/st?since=30d");
    await page.expectText(state, "Revision 4");
    await press(".marks a[title*='4 other events']");
    await browser.until(`document.querySelectorAll(".marks a[href*=revision]").length === 2`);
    // The next release step waits for the slow one.
    await stack.cluster.clock.advance(600_000);
    await stack.deployAtomically(stackFile(4, "broken"));
    await page.expectText(state, /rolled back.*Revision 5 was undone: service st_web/s);
    expect(await page.listLinks(`.stack-state > p`)).toEqual([
      "/stacks/st/deployment?revision=5",
      `/services/${stack.service("st_web").id}`,
    ]);
    await page.open("/stacks/st/history");
    await page.expectText(
      "tbody tr:has(.symbol[data-outcome=failed])",
      /^Revision 5\s+rolled back/,
    );
    await audit("history", appearance);
    await page.open("/stacks/unknown");
    await page.expectText("main", "This stack has no services");
    await audit("stack-unknown", appearance);
    expect(await page.readText("main")).not.toContain("Remove stack");
  });
});
