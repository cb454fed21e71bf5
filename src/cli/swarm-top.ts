/**
 * `shoal top` without a container shows a live view of the swarm on a terminal, and prints a single
 * snapshot otherwise.
 */

import { httpApiPath, type RouteList } from "../features/http/model/status.ts";
import { errorMessage } from "../lib/errors.ts";
import type { NodeJson, ServiceHealthJson, ServiceJson, TaskJson } from "../specs/engine-types.ts";
import { type Cli, printLines } from "./cli.ts";
import { escapeLine, escapeText } from "./output/escape.ts";
import { renderSwarmTop, type SwarmState } from "./output/swarm-top.ts";
import { humanDuration } from "./output/units.ts";
import { quorumHint } from "./quorum.ts";

const refreshMs = 1_000;
/**
 * Switches to the alternate screen and hides the cursor, so that the original screen is restored on
 * exit.
 */
const enterAlternateScreen = "\x1b[?1049h\x1b[?25l";
const leaveAlternateScreen = "\x1b[?25h\x1b[?1049l";
/**
 * To avoid flicker, each redraw overwrites the screen and clears only the rest of each line and the
 * area below.
 */
const cursorHome = "\x1b[H";
const clearLine = "\x1b[K";
const clearBelow = "\x1b[J";
/** The keys that quit. `\x03` is Ctrl-C. */
const quitKeys = ["q", "Q", "\x03"];

export async function showSwarm(cli: Cli): Promise<number> {
  const { out } = cli.raw;
  if (out.isTTY !== true) {
    printLines(
      cli,
      renderSwarmTop(await fetchState(cli), { rows: null, columns: null }, cli.now()),
    );
    return 0;
  }
  // Fetch once before switching screens, so that an initial error appears on the normal screen.
  let state = await fetchState(cli);
  let fetchedAt = cli.now();
  const quit = new AbortController();
  const stopReadingKeys = onQuitKey(cli, () => quit.abort());
  const signal = AbortSignal.any([cli.signal, quit.signal]);
  out.write(enterAlternateScreen);
  try {
    for (let errorBanner = ""; !signal.aborted;) {
      const screen = {
        rows: (out.rows ?? 24) - (errorBanner.split("\n").length - 1),
        columns: out.columns ?? 80,
      };
      const text = `${errorBanner}${renderSwarmTop(state, screen, cli.now())}`;
      out.write(
        `${cursorHome}${escapeText(text, new Set()).replaceAll("\n", `${clearLine}\n`)}${clearBelow}`,
      );
      await pause(refreshMs, signal);
      errorBanner = await fetchState(cli).then(
        (next) => {
          state = next;
          fetchedAt = cli.now();
          return "";
        },
        async (error: unknown) => {
          const message = escapeLine(errorMessage(error));
          const age = humanDuration(cli.now() - fetchedAt).toLowerCase();
          const cause = (await quorumHint(cli, message)).trim() || message;
          return `STALE: this data is ${age} old.\n${cause}\n\n`;
        },
      );
    }
  } finally {
    out.write(leaveAlternateScreen);
    stopReadingKeys();
  }
  return 0;
}

async function fetchState(cli: Cli): Promise<SwarmState> {
  const engine = cli.engine();
  const filters = JSON.stringify({ "desired-state": { running: true, ready: true } });
  const [nodes, services, tasks, loads, verdicts, routeList] = await Promise.all([
    engine.json<readonly NodeJson[]>("GET", "/nodes"),
    engine.json<readonly ServiceJson[]>("GET", "/services", { query: { status: "true" } }),
    engine.json<readonly TaskJson[]>("GET", "/tasks", { query: { filters } }),
    // Older Shoal releases and dockerd do not have this endpoint.
    engine.unversionedJson<SwarmState["loads"]>("GET", "/shoal/v1/nodes/load").catch(() => ({})),
    engine
      .unversionedJson<readonly (ServiceHealthJson & { ID: string })[]>(
        "GET",
        "/shoal/v1/services/health",
      )
      .catch(() => []),
    engine.unversionedJson<RouteList>("GET", `${httpApiPath}/routes`).catch(() => null),
  ]);
  const health = new Map(verdicts.map((verdict) => [verdict.ID, verdict]));
  return { nodes, services, tasks, loads, health, routes: routeList?.Routes ?? [] };
}

/**
 * Calls `quit` on q or Ctrl-C, which arrives as a key press in raw mode. Returns a function that
 * stops listening.
 */
function onQuitKey(cli: Cli, quit: () => void): () => void {
  const input = cli.input();
  if (input.isTTY !== true || input.setRawMode === undefined) return () => {};
  input.setRawMode(true);
  const onKeys = (keys: Buffer) => {
    if (quitKeys.some((key) => keys.includes(key))) quit();
  };
  input.on("data", onKeys);
  return () => {
    input.off("data", onKeys);
    input.setRawMode?.(false);
    input.pause();
  };
}

function pause(durationMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(done, durationMs);
    function done() {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      resolve();
    }
    if (signal.aborted) done();
    else signal.addEventListener("abort", done);
  });
}
