/** The Unix socket on which `shoald --host-shutdown` asks the running daemon to stop its containers. */
import { once } from "node:events";
import { chmod, rm } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { errorMessage } from "../../../lib/errors.ts";

const shutdownRequest = "shutdown\n";
const successReply = "done\n";
/** During the shutdown, the daemon sends a space at this interval as a keepalive. */
const keepAliveMs = 1_000;
/** A daemon that sends nothing for this long is considered hung. */
const idleMsMax = 20_000;

function socketPath(execRoot: string): string {
  return join(execRoot, "host.sock");
}

/** Calls `shutDown` for each request. Resolves to a function that closes the socket. */
export async function listenForShutdown(
  execRoot: string,
  shutDown: () => Promise<void>,
): Promise<() => void> {
  const path = socketPath(execRoot);
  const server = createServer((socket) => serve(socket, shutDown));
  await rm(path, { force: true });
  await once(server.listen(path), "listening");
  await chmod(path, 0o600);
  return () => server.close();
}

function serve(socket: Socket, shutDown: () => Promise<void>): void {
  // A client that disconnects does not cancel the shutdown.
  socket.on("error", () => {});
  socket.once("data", (data) => {
    if (data.toString() !== shutdownRequest) return void socket.destroy();
    const timer = setInterval(() => socket.write(" "), keepAliveMs);
    void shutDown()
      .then(() => successReply, errorMessage)
      .then((reply) => {
        clearInterval(timer);
        socket.end(reply);
      });
  });
}

/** Resolves to null when the daemon has stopped all containers, or else to the reason why it has not. */
export function requestShutdown(execRoot: string): Promise<string | null> {
  return new Promise((resolve) => {
    let reply = "";
    const socket = connect(socketPath(execRoot), () => socket.write(shutdownRequest));
    socket.setTimeout(idleMsMax, () => {
      resolve(`the daemon did not respond for ${idleMsMax / 1_000} seconds`);
      socket.destroy();
    });
    socket.setEncoding("utf8").on("data", (text: string) => {
      reply = (reply + text).trimStart();
    });
    socket.on("error", (error: NodeJS.ErrnoException) => {
      const isAbsent = error.code === "ENOENT" || error.code === "ECONNREFUSED";
      resolve(isAbsent ? "the daemon is not running" : error.message);
    });
    socket.on("close", () => resolve(reply === successReply ? null : reply || "the daemon exited"));
  });
}
