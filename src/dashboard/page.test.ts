/**
 * Tests the dashboard's main workflows in headless Chromium, against in-memory clusters. The tests
 * are skipped with a notice if Chromium is missing.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Browser } from "../../cluster-tests/lib/browser.ts";
import { allAppearances, auditPage } from "../../cluster-tests/lib/page-audit.ts";
import { ids } from "../api/testing/fake-state.ts";
import { aRoute } from "./testing/applications.ts";
import { largeClusterState, type ServedDashboard, serveDashboard } from "./testing/serve.ts";

const hasBrowser = spawnSync("chromium", ["--version"]).status === 0;
const hasBuiltPage = existsSync("dist/src/dashboard/page/main.js");
if (!hasBrowser) process.stdout.write("SKIPPED: the dashboard's page, as there is no chromium\n");
/** An optional directory in which to save screenshots. */
const pictures = process.env["SHOAL_PICTURES"];

/** Checks that the page fits a phone screen without horizontal scrolling. */
const fits = "document.documentElement.scrollWidth <= 390";

/** The timeout for each test. The browser is slow when other tests run in parallel. */
const timeoutMs = 90_000;

describe.skipIf(!hasBrowser || !hasBuiltPage)("in a browser", { timeout: timeoutMs }, () => {
  let dashboard: ServedDashboard;
  let browser: Browser;
  beforeAll(async () => {
    dashboard = await serveDashboard();
    browser = await Browser.open();
  }, timeoutMs);
  afterAll(async () => {
    await browser.close();
    await dashboard.close();
  });
  const look = async (name: string) => {
    if (pictures !== undefined) await browser.screenshot(join(pictures, `${name}.png`));
  };

  test("signs in, shows why a task is pending, and offers no change without a plan", async () => {
    await browser.resize(1280, 800);
    await browser.goto(`${await dashboard.link()}/cluster`);
    await browser.untilShown("1 task without a node");
    await browser.untilShown("insufficient resources");
    await look("small");
    expect(await browser.evaluate("location.hash")).toBe("#/cluster");
    await browser.evaluate(`location.hash = "#/services/${ids.service}"`);
    await browser.untilShown("Task placement");
    await look("service");
    await browser.resize(390, 800);
    await browser.until(fits);
    await browser.resize(1280, 800);
    // The in-memory cluster has no planner, and a change without a preview cannot be confirmed.
    await browser.fill("replicas", "5");
    await browser.evaluate(`document.querySelector("[name=replicas]").focus()`);
    await browser.pressEnter();
    await browser.until(`document.querySelector("dialog .error") !== null`);
    expect(await browser.evaluate(`document.querySelector("dialog .main")`)).toBeNull();
    // The focus is on Cancel, and then returns to the field.
    await browser.pressEnter();
    await browser.until(`document.activeElement.name === "replicas"`);
  });

  test("lists a route with its link and traffic, and its problem on the first page", async () => {
    dashboard.world.routes = [
      aRoute("shop.test", {
        State: "degraded",
        Problems: [{ Summary: "renewal failing", Message: "the CA is down", NeedsAction: true }],
      }),
    ];
    await browser.evaluate(`location.hash = "#/"`);
    await browser.untilShown("1 route needs attention");
    const pages = { "#/routes": "input[type=search]", [`#/services/${ids.service}`]: ".service" };
    for (const [hash, selector] of Object.entries(pages)) {
      await browser.evaluate(`location.hash = "${hash}"`);
      await browser.until(`document.querySelector("${selector}") !== null`);
      await look(`routes-${hash.split("/")[1]}`);
      const row = `document.querySelector('a[href="https://shop.test"]').closest("tr").innerText`;
      expect(await browser.evaluate(row)).toMatch(
        /the CA is down\s+1\/2\s+Test CA.*10\s+2.5%\s+25ms/s,
      );
    }
    dashboard.world.routes = [];
  });

  test("shows the end date of a stack that expires", async () => {
    dashboard.world.stacks = [{ Name: "pr-1", Services: 0, ExpiresAt: "2999-01-02T03:04:05Z" }];
    await browser.evaluate(`location.hash = "#/stacks/pr-1"`);
    await browser.untilShown("This stack expires at 2999-01-02 03:04 UTC");
    dashboard.world.stacks = [];
  });

  test("renders markup in names as plain text", async () => {
    const [service, ...others] = dashboard.world.services;
    if (service === undefined) throw new Error("the world has services");
    const name = `<img src=x onerror="window.broken = true">`;
    dashboard.world.services = [{ ...service, spec: { ...service.spec, name } }, ...others];
    await browser.evaluate(
      `document.querySelector("dialog")?.close(); location.hash = "#/services"`,
    );
    await browser.untilShown(name);
    expect(await browser.evaluate("window.broken === undefined")).toBe(true);
  });

  test("a reload keeps the session, and signing out ends it", async () => {
    await browser.goto(`${dashboard.origin}/?reloaded#/cluster`);
    await browser.untilShown("1 task without a node");
    await browser.click("Sign out");
    await browser.untilShown("Not signed in");
    expect(await auditPage(browser, "signed-out", allAppearances)).toEqual([]);
    expect(dashboard.signIns.current()?.signIns?.signedOut).toHaveLength(1);
  });

  test("shows 200 nodes and 5,000 tasks, including on a phone", async () => {
    const large = await serveDashboard({ world: largeClusterState(200, 5000) });
    try {
      await browser.goto(`${await large.link()}/cluster`);
      await browser.untilShown("w197");
      const ms = await browser.evaluate<number>(
        `performance.getEntriesByType("navigation")[0].startTime + performance.now()`,
      );
      await look("large");
      // Visible rows are rendered immediately, and the others when they scroll into view.
      const drawn = (card: string) => `document.querySelector("${card} .tasks path") !== null`;
      expect(await browser.evaluate(drawn(".node:first-child"))).toBe(true);
      expect(await browser.evaluate(drawn(".node:last-child"))).toBe(false);
      await browser.evaluate("scrollTo(0, document.body.scrollHeight)");
      await browser.until(drawn(".node:last-child"));
      await browser.evaluate("scrollTo(0, 0)");
      if (pictures !== undefined) process.stdout.write(`opened in ${Math.round(ms)} ms\n`);
      await browser.resize(390, 800, true);
      await look("telephone");
      await browser.until(fits);
    } finally {
      await large.close();
    }
  });

  test("lists the paths in the mesh, for all nodes and for one", async () => {
    const world = largeClusterState(5, 5);
    const mesh = { address: "247.0.0.1", key: "", relay: 0, phase: "on" } as const;
    world.nodes = world.nodes.map((node) => ({ ...node, mesh }));
    const from = { Address: mesh.address, Implementation: "kernel" } as const;
    const to = { RoundTripMs: 31.4, MTU: 1420, SentBytes: 2048 };
    world.paths = [
      {
        ...from,
        NodeID: "node3",
        Hostname: "w1",
        Paths: [
          { ...to, NodeID: "node4", Hostname: "w2", Type: "relayed", Via: "m2" },
          { ...to, NodeID: "node1", Hostname: "m2", Type: "direct", Via: "192.0.2.2:2377" },
        ],
      },
      { ...from, NodeID: "node4", Hostname: "w2", Error: "it did not answer", Paths: [] },
    ];
    const served = await serveDashboard({ world });
    try {
      await browser.resize(1280, 800);
      await browser.goto(`${await served.link()}/cluster`);
      await browser.untilShown("w2");
      await browser.evaluate(`location.hash = "#/nodes"`);
      await browser.untilShown("Paths");
      await browser.click("Paths");
      await browser.untilShown("The paths of w2 are unknown: it did not answer");
      const rows = `[...document.querySelectorAll("tbody tr")].map((row) =>
        [...row.cells].slice(0, 6).map((cell) => cell.textContent).join("|"))`;
      expect(await browser.evaluate(rows)).toEqual([
        "w1|m2|direct|192.0.2.2:2377|31 ms|1420",
        "w1|w2|relayed|m2|31 ms|1420",
      ]);
      expect(await auditPage(browser, "paths", allAppearances)).toEqual([]);
      await browser.click("w1");
      await browser.untilShown("Resources");
      await browser.untilShown("192.0.2.2:2377");
      expect(await browser.evaluate("document.body.innerText")).not.toContain("did not answer");
      await browser.resize(390, 800);
      await browser.until(fits);
    } finally {
      await served.close();
    }
  });

  test("fails over to another manager when the current one is lost", async () => {
    const world = largeClusterState(5, 20);
    world.swarm = {
      ...world.swarm,
      managers: [
        { nodeId: ids.node, address: "127.0.0.1:2377" },
        { nodeId: "node1", address: "127.0.0.2:2377" },
      ],
    };
    const first = await serveDashboard({ world });
    const port = Number(new URL(first.origin).port);
    const second = await serveDashboard({
      host: "127.0.0.2",
      port,
      world: { ...world, swarm: { ...world.swarm, nodeId: "node1" } },
    });
    try {
      await browser.goto(`${await first.link()}/cluster`);
      await browser.untilShown("w2");
      await browser.evaluate(`location.hash = "#/nodes"`);
      await first.close();
      await browser.until(`location.origin === ${JSON.stringify(second.origin)}`);
      await browser.untilShown("Availability");
    } finally {
      await second.close();
    }
  });
});
