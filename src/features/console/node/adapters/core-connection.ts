/** Opens a connection inside a task with `shoal-core connect` (native/crates/core/src/connect.rs). */
import { spawn } from "node:child_process";
import { Duplex } from "node:stream";
import { connectMsMax, halfClosedMsMax } from "../../model/limits.ts";

const errorOutputLengthMax = 1_000;

/** Rejects with the reason why the port cannot be reached. Destroying the stream ends the process. */
export function connectInTask(
  corePath: string,
  pid: number,
  port: number,
  addresses: readonly string[],
): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const child = spawn(corePath, ["connect", String(pid), String(port), ...addresses]);
    // Without free file descriptors, the child has no streams and only reports the error.
    child.once("error", reject);
    if (child.pid === undefined) return;
    const { stdin, stdout, stderr } = child;
    const giveUp = (reason: string) => connection.destroy(new Error(reason));
    let timer: NodeJS.Timeout | undefined = setTimeout(
      giveUp,
      connectMsMax,
      "the attempt timed out",
    );
    let isConnected = false;
    const connection: Duplex = new Duplex({
      read: () => void stdout.resume(),
      // The exit of the process reports why a write has failed.
      write: (chunk, _encoding, done) => void stdin.write(chunk, () => done()),
      final(done) {
        // A client that has disappeared looks like one that has only stopped sending.
        timer = setTimeout(giveUp, halfClosedMsMax, "the half-closed connection is idle");
        stdin.end(() => done());
      },
      destroy(error, done) {
        clearTimeout(timer);
        // After a regular end, the process still has to deliver the last bytes.
        if (!connection.writableFinished || !connection.readableEnded) child.kill("SIGKILL");
        for (const stream of [stdin, stdout]) stream.destroy();
        done(error);
      },
    });
    connection.on("error", reject);
    stdin.on("error", () => {});
    stdout.on("data", (chunk: Buffer) => {
      const payload = isConnected ? chunk : chunk.subarray(1);
      if (!isConnected) {
        isConnected = true;
        clearTimeout(timer);
        timer = undefined;
        resolve(connection);
      }
      timer?.refresh();
      if (payload.byteLength > 0 && !connection.push(payload)) stdout.pause();
    });
    stdout.on("end", () => isConnected && connection.push(null));
    let errorOutput = "";
    stderr.setEncoding("utf8").on("data", (text: string) => {
      errorOutput = `${errorOutput}${text}`.slice(-errorOutputLengthMax);
    });
    child.once("close", (code) => {
      if (code === 0 && isConnected) return;
      const fail = () => giveUp(errorOutput.trim() || "the connection was closed");
      // What the task has sent before a reset, such as its reason, is delivered first.
      if (!isConnected || connection.readableEnded) fail();
      else connection.once("end", () => setImmediate(fail));
    });
  });
}
