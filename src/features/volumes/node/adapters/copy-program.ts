/** Connects one side of the core's copy program (native/crates/volumes) to the other node. */

import type { Duplex, Readable, Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { onLines } from "../../../../io/programs/lines.ts";
import { type ProgramExit, startProgram } from "./child-process.ts";
import { describeSilence, timeUnchanged, watchConnection } from "./connection-watch.ts";
import { onEnded } from "./copy-connection.ts";
import { exitMsMax, silentMsMax } from "./limits.ts";

/**
 * Runs `shoal-core volume ARGS` until it exits, or until either side misses its heartbeats. `onLine`
 * receives the program's lines for the daemon, and may return a response.
 */
export async function runCopyProgram(
  corePath: string,
  args: readonly string[],
  connection: Duplex,
  signal: AbortSignal,
  onLine: (line: string) => Promise<string> | undefined,
): Promise<ProgramExit> {
  const options = { stdio: Array<"pipe">(4).fill("pipe"), signal };
  const { child, exit, kill } = startProgram(corePath, ["volume", ...args], options);
  const { stdin, stdout } = child;
  const control = child.stdio?.[3] as Duplex | null | undefined;
  if (child.pid === undefined || !stdin || !stdout || !control) return await exit;
  // The program may exit before it has read its input.
  for (const stream of [stdin, control]) stream.on("error", () => {});
  onLines(control, (line) => {
    void onLine(line)?.then((response) => control.write(`${response.replaceAll("\n", " ")}\n`));
  });
  const [peerSilentMs, ownSilentMs] = [relay(connection, stdin), relay(stdout, connection)];
  watchConnection(connection, () => {
    if (peerSilentMs() >= silentMsMax) return describeSilence("the other node");
    return ownSilentMs() >= silentMsMax ? describeSilence("the copy program") : null;
  });
  onEnded(connection, () => stdin.end());
  connection.once("close", () => {
    stdout.resume();
    setTimeout(kill, exitMsMax).unref();
  });
  const result = await exit;
  await Promise.allSettled([finished(stdout), finished(control, { writable: false })]);
  connection.unpipe(stdin);
  return result;
}

/**
 * Pipes one direction. Returns a function for `watchConnection` that returns for how long nothing has
 * arrived. The time during which `to` cannot take more does not count.
 */
function relay(from: Readable, to: Writable): () => number {
  let count = 0;
  from.on("data", () => count++).pipe(to, { end: false });
  return timeUnchanged(() => (to.writableNeedDrain ? ++count : count));
}
