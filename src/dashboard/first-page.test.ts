/** Tests the first page, the themes and the use by keyboard in Chromium. The tests share one page. */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../../cluster-tests/lib/browser.ts";
import { DashboardPage, hasBrowser, markup } from "../../cluster-tests/lib/dashboard-page.ts";
import { allAppearances, auditPage, setAppearance } from "../../cluster-tests/lib/page-audit.ts";
import { fakeBackend } from "../api/testing/fake-backend.ts";
import { type SeriesListJson, seriesApiPath } from "../features/history/model/json.ts";
import { applicationsState, aRevision, healthy } from "./testing/applications.ts";
import { type ServedDashboard, serveDashboard } from "./testing/serve.ts";

const canRun = hasBrowser && existsSync("dist/src/dashboard/page/main.js");
if (!canRun) process.stdout.write("SKIPPED: the first page, which needs chromium and a build\n");
const timeout = 90_000;

const revisions = new Map([
  ["shop", aRevision()],
  [
    "blog",
    aRevision({ Outcome: "partly rolled back", Commit: { ID: "9b1d3e7", Subject: markup } }),
  ],
  ["pr-42", aRevision()],
]);
const Values = {
  Requests: [900, 1400, 2500, null, 2100, 3300, 2200],
  Errors: [0, 0, 0, null, 0, 62, 0],
};
const Total = { Requests: 12_400, Errors: 62, P95: 48 };
const history: SeriesListJson = {
  Since: 0,
  Until: 420,
  Step: 60,
  Warnings: [],
  Series: [{ Name: "shop", Stack: "shop", Values, Total }],
};
/** Records the page's requests, and answers those for the history. */
const fakeHistory = `{
  const send = fetch;
  window.requested = [];
  window.fetch = async (url, options) => {
    requested.push(url);
    if (!url.includes("${seriesApiPath}")) return send(url, options);
    return Response.json(${JSON.stringify(history)}, { status: window.historyStatus ?? 200 });
  };
}`;

describe.runIf(canRun)("the first page", { timeout }, () => {
  let dashboard: ServedDashboard;
  let browser: Browser;
  let page: DashboardPage;
  const count = (selector: string) =>
    browser.evaluate(`document.querySelectorAll("${selector}").length`);
  const pressOn = async (selector: string) => {
    await browser.evaluate(`document.querySelector("${selector}").focus()`);
    await browser.pressEnter();
  };
  const untilFocused = (selector: string) =>
    browser.until(`document.activeElement.matches("${selector}")`, 20_000);

  beforeAll(async () => {
    const world = applicationsState(["shop", "blog", "wiki"], 100);
    const { services, stacks } = fakeBackend(world);
    const health = async () => new Map(world.services.map(({ id }) => [id, { ...healthy }]));
    const backend = {
      services: { ...services, health },
      stacks: { ...stacks, latestRevisions: async () => revisions },
    };
    dashboard = await serveDashboard({ world, backend });
    browser = await Browser.open();
    page = new DashboardPage(browser);
    await browser.send("Page.addScriptToEvaluateOnNewDocument", { source: fakeHistory });
    await browser.resize(1280, 800);
    await browser.goto(await dashboard.link());
    await browser.untilShown("shop.test");
  }, timeout);
  afterAll(async () => {
    await browser.close();
    await dashboard.close();
  });

  test("describes each stack, without a request for each", async () => {
    await page.expectText(
      ".application.ok",
      /^shop\s+healthy\s+shop.test\s+12.4K.*0.5%.*4f2a9c1 revision 7.*2 h ago by alice/s,
    );
    await page.expectText(".application.problem", /^blog\s+partly rolled back.*<img/s);
    await page.expectText("main", /Services without a stack.*cron/s);
    expect(
      await browser.evaluate("requested.filter((url) => /stacks|shop|pr-/.test(url))"),
    ).toEqual([]);
    expect(await auditPage(browser, "applications", allAppearances)).toEqual([]);
  });

  test("keeps 100 previews in trouble below the permanent stacks", async () => {
    await page.expectText(".previews", /route waiting: 100.*10 of 100/s);
    await page.expectText(".previews tbody tr", /^pr-42.*in 3 d.*UTC/s);
    expect([await count(".application"), await count(".attention")]).toEqual([3, 0]);
    await browser.click("Show more");
    await expect.poll(() => count(".previews tbody tr")).toBe(100);
  });

  test("works by keyboard", async () => {
    await browser.pressKey("Tab");
    await untilFocused(".skip");
    await browser.pressEnter();
    await untilFocused("main");
    for (const first of [/^pr-1\s/, /^pr-100\s/, /^pr-42\s/]) {
      await pressOn(".previews th button");
      await page.expectText(".previews tbody", first);
    }
    await pressOn("a[href='#/services/cron']");
    await untilFocused("main[aria-label=cron]");
    await pressOn("[name=replicas]");
    await untilFocused("dialog button");
    await browser.pressKey("Escape");
    // The page removes a closed dialog one frame later, and focuses its opener once more.
    await browser.until(`document.querySelector("dialog") === null`);
    await untilFocused("[name=replicas]");
    await pressOn(".tabs a:last-child");
    await untilFocused(".tabs a[aria-current]:last-child");
  });

  test("shows the stacks if the manager has no history", async () => {
    await browser.evaluate("window.historyStatus = 404");
    await page.open("/stacks");
    await page.expectText("main", /shop.*Traffic unknown.*keeps no metrics history/s);
  });

  test("remembers a theme that overrides the system's", async () => {
    const readColors = () =>
      browser.evaluate(`["ground", "card", "text", "soft", "line", "main", "bad", "warn", "good"].map(
        (name) => getComputedStyle(document.body).getPropertyValue("--" + name))`);
    const light = await readColors();
    await browser.fill("theme", "dark");
    await browser.goto(`${dashboard.origin}/?reloaded`);
    await browser.until(`document.querySelector("[name=theme]").value === "dark"`);
    const dark = await readColors();
    expect(dark).not.toEqual(light);
    await setAppearance(browser, { width: 1280, theme: "dark" });
    await browser.fill("theme", "light");
    expect(await readColors()).toEqual(light);
    await browser.fill("theme", "system");
    expect(await readColors()).toEqual(dark);
  });

  test("names the next command in an empty swarm", async () => {
    Object.assign(dashboard.world, { services: [], tasks: [], stacks: [], routes: [] });
    await page.expectText(".placeholder code", /^shoal stack deploy/);
    expect(await auditPage(browser, "no-applications")).toEqual([]);
  });

  test("the audit finds each kind of fault", async () => {
    await browser.evaluate(`document.querySelector("main").insertAdjacentHTML("beforeend",
      '<input style="width:2000px"><table style="width:9px;word-break:break-all"><td>pinned</table>')`);
    const faults = await auditPage(browser, "faults", [{ width: 390, theme: "light" }]);
    expect(faults.join()).toMatch(/label at <input.*breaks the word pinned.*pixels wide/s);
  });
});
