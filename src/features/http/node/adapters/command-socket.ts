/** Sends a command to a socket of HAProxy's master process or of a worker. */
import { lstat, open } from "node:fs/promises";
import { connect } from "node:net";
import { failure } from "../../../../lib/errors.ts";
import { commandTimeoutMs } from "../limits.ts";

export const masterSocketName = "master.sock";
/** The proxy faces the internet, so its answers are not trusted to be small. */
const outputBytesMax: number = 32 * 1024 * 1024;

/** Resolves to the output. Rejects if the process does not answer in time. */
export async function sendCommand(
  directory: string,
  name: string,
  command: string,
  timeoutMs: number = commandTimeoutMs,
): Promise<string> {
  // The path of a socket has at most 107 bytes, which the directory's own path may exceed.
  const handle = await open(directory, "r");
  try {
    const path = `/proc/self/fd/${handle.fd}/${name}`;
    if (!(await lstat(path)).isSocket()) throw failure("internal", `${name} is not a socket`);
    return await exchange(path, `${command}\n`, timeoutMs);
  } finally {
    await handle.close();
  }
}

function exchange(path: string, request: string, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const socket = connect(path, () => socket.end(request));
    const fail = (reason: string) => socket.destroy(failure("unavailable", `HAProxy ${reason}`));
    const timer = setTimeout(() => fail(`did not answer within ${timeoutMs / 1000} s`), timeoutMs);
    socket.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      if (socket.bytesRead > outputBytesMax) fail("sent too long an answer");
    });
    socket.once("error", reject);
    socket.once("close", () => {
      clearTimeout(timer);
      resolve(Buffer.concat(chunks).toString("latin1"));
    });
  });
}
