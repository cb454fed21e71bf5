/**
 * Measures the dashboard of a large cluster in headless Chromium: its load time and the cost of
 * following changes.
 * `node dist/bench/dashboard.js [--nodes 200] [--tasks 5000] [--rounds 9] [--seconds 20] [--page
 * FOLDER]`
 */
import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { Browser } from "../cluster-tests/lib/browser.ts";
import { largeClusterState, serveDashboard } from "../src/dashboard/testing/serve.ts";
import type { InstantMs } from "../src/lib/clock.ts";

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "200" },
    tasks: { type: "string", default: "5000" },
    rounds: { type: "string", default: "9" },
    seconds: { type: "string", default: "20" },
    /** The directory of the page as it is packaged, with its code in a single bundle. */
    page: { type: "string" },
  },
});
/** The rate of task changes, which matches a rolling update of a large service. */
const changesPerSecond = 10;

/** The time to wait for the spare processes that a browser starts after opening a page. */
const settleMs = 3000;

/** A script that returns the milliseconds from requesting the page until it is painted. */
const untilDrawn = `new Promise((resolve) => {
  const isThere = () => document.querySelector(".nodes .tasks") !== null;
  const drawn = () => requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
  if (isThere()) return drawn();
  const observer = new MutationObserver(() => {
    if (!isThere()) return;
    observer.disconnect();
    drawn();
  });
  observer.observe(document, { childList: true, subtree: true });
})`;

function median(numbers: readonly number[]): number {
  return [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? Number.NaN;
}

const world = largeClusterState(Number(values.nodes), Number(values.tasks));
const dashboard = await serveDashboard({
  world,
  ...(values.page !== undefined && { folders: [values.page] }),
});
const browser = await Browser.open();
try {
  await browser.resize(1280, 800);
  const opened: number[] = [];
  const spent: number[] = [];
  for (let round = 0; round < Number(values.rounds); round += 1) {
    await browser.goto("about:blank");
    const before = await browser.processorMs();
    await browser.goto(`${await dashboard.link()}/cluster`);
    opened.push(await browser.evaluate<number>(untilDrawn));
    spent.push((await browser.processorMs()) - before);
  }
  await new Promise((resolve) => setTimeout(resolve, settleMs));
  const seconds = Number(values.seconds);
  const [browserBefore, serverBefore] = [await browser.processorMs(), process.cpuUsage()];
  for (let second = 0; second < seconds; second += 1) {
    world.tasks = world.tasks.map((task, index) =>
      index % Math.floor(world.tasks.length / changesPerSecond) === second
        ? { ...task, status: { ...task.status, state: "starting", at: Date.now() as InstantMs } }
        : task,
    );
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
  const server = process.cpuUsage(serverBefore);
  const share = (ms: number) => (ms / seconds / 1000).toFixed(3);
  process.stdout.write(
    [
      `load average ${loadavg()[0]?.toFixed(2)}`,
      `${values.nodes} nodes and ${values.tasks} tasks open after ${median(opened).toFixed(0)} ms (${opened.map((ms) => ms.toFixed(0)).join(", ")}), with ${median(spent).toFixed(0)} ms of processor time in the browser`,
      `${changesPerSecond} changes a second take ${share((await browser.processorMs()) - browserBefore)} of a core in the browser, ${share((server.user + server.system) / 1000)} in the server`,
      "",
    ].join("\n"),
  );
} finally {
  await browser.close();
  await dashboard.close();
}
