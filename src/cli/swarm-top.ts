/** `shoal top` without a container: the swarm live in a terminal, once as plain text elsewhere. */

import type { NodeJson, ServiceJson, TaskJson } from "../specs/engine-types.ts";
import { type Cli, printLines } from "./cli.ts";
import { escapeLine, escapeText } from "./output/escape.ts";
import { type SwarmState, swarmTop } from "./output/swarm-top.ts";

const refreshMs = 1_000;
/** The terminal's second screen, without cursor, so that the first is as it was afterwards. */
const enter = "\x1b[?1049h\x1b[?25l";
const leave = "\x1b[?25h\x1b[?1049l";
/** Each line is cleared behind its end, and what was below the last: nothing flickers. */
const home = "\x1b[H";
const clearLine = "\x1b[K";
const clearBelow = "\x1b[J";
/** The last one is Ctrl-C. */
const quitKeys = ["q", "Q", "\x03"];

export async function showSwarm(cli: Cli): Promise<number> {
  const { out } = cli.raw;
  if (out.isTTY !== true) {
    printLines(cli, swarmTop(await read(cli), { rows: null, columns: null }, cli.now()));
    return 0;
  }
  // The first look may fail, which is told on the usual screen.
  let state = await read(cli);
  const quit = new AbortController();
  const stopKeys = onQuitKey(cli, () => quit.abort());
  const signal = AbortSignal.any([cli.signal, quit.signal]);
  out.write(enter);
  try {
    for (let trouble = ""; !signal.aborted; ) {
      const screen = {
        rows: (out.rows ?? 24) - (trouble === "" ? 0 : 2),
        columns: out.columns ?? 80,
      };
      const text = `${trouble}${swarmTop(state, screen, cli.now())}`;
      out.write(
        `${home}${escapeText(text, new Set()).replaceAll("\n", `${clearLine}\n`)}${clearBelow}`,
      );
      await pause(refreshMs, signal);
      trouble = await read(cli).then(
        (next) => {
          state = next;
          return "";
        },
        (error: unknown) => `${escapeLine(String(error))}\n\n`,
      );
    }
  } finally {
    out.write(leave);
    stopKeys();
  }
  return 0;
}

async function read(cli: Cli): Promise<SwarmState> {
  const engine = cli.engine();
  const filters = JSON.stringify({ "desired-state": { running: true, ready: true } });
  const [nodes, services, tasks, loads] = await Promise.all([
    engine.json<readonly NodeJson[]>("GET", "/nodes"),
    engine.json<readonly ServiceJson[]>("GET", "/services", { query: { status: "true" } }),
    engine.json<readonly TaskJson[]>("GET", "/tasks", { query: { filters } }),
    // A daemon of an earlier release, or dockerd, does not know it.
    engine.plainJson<SwarmState["loads"]>("GET", "/shoal/v1/nodes/load").catch(() => ({})),
  ]);
  return { nodes, services, tasks, loads };
}

/** Calls back for q and Ctrl-C, which a terminal in raw mode hands on as a key. Returns what ends it. */
function onQuitKey(cli: Cli, quit: () => void): () => void {
  const input = cli.input();
  if (input.isTTY !== true || input.setRawMode === undefined) return () => {};
  input.setRawMode(true);
  const pressed = (keys: Buffer) => {
    if (quitKeys.some((key) => keys.includes(key))) quit();
  };
  input.on("data", pressed);
  return () => {
    input.off("data", pressed);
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
