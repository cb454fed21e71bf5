/**
 * Moves a large copy between two plain sockets from the event loop to `shoal-core splice`
 * (native/crates/core/src/splice.rs). The daemon keeps both sockets, so it still ends, half-closes
 * and destroys them itself.
 */
import { spawn } from "node:child_process";
import { Socket } from "node:net";
import type { Readable, Writable } from "node:stream";
import type { OffloadCopy, WrappedStream } from "../../backend/containers.ts";
import type { Log } from "../../lib/log.ts";

/** A copy stays on the event loop for this many bytes, because starting a process costs more. */
export const offloadBytesMin: number = 1024 * 1024;
/** The maximum number of splice processes. Further copies stay on the event loop. */
const processesMax = 32;

const exitCodes = { returned: 0, notStarted: 1, sourceFailed: 3, targetClosed: 4 } as const;

/** Node.js has no public way to learn a socket's descriptor, or to stop reading at once. */
interface SocketHandle {
  readonly fd: number;
  readonly reading: boolean;
  readStop(): number;
  readStart(): number;
}
interface PlainSocket {
  readonly socket: Socket;
  readonly handle: SocketHandle;
}

export function createCopyOffload(binary: string, log: Log): OffloadCopy {
  let processes = 0;
  return (source, target, onTargetClosed) => {
    let bytes = 0;
    const onData = (chunk: Buffer): void => {
      bytes += chunk.byteLength;
      if (bytes < offloadBytesMin || processes >= processesMax) return;
      const [from, to] = [findPlainSocket(source), findPlainSocket(target)];
      if (from === null || to === null) return void source.off("data", onData);
      // Bytes in a buffer of this process would be overtaken.
      if (source.readableLength + from.socket.readableLength > 0 || !from.handle.reading) return;
      if (!target.writable) return;
      bytes = 0;
      // `reading` stays true, so the socket does not start again by itself.
      from.handle.readStop();
      processes++;
      void offload(from, to).finally(() => processes--);
    };

    async function offload(from: PlainSocket, to: PlainSocket): Promise<void> {
      await flush(target);
      const isOpen = !from.socket.destroyed && !to.socket.destroyed;
      const exitCode = isOpen ? await runSplice(binary, from, to) : exitCodes.returned;
      if (exitCode === exitCodes.notStarted) source.off("data", onData);
      else if (exitCode === exitCodes.sourceFailed) from.socket.destroy();
      else if (exitCode === exitCodes.targetClosed) onTargetClosed();
      else if (exitCode !== exitCodes.returned) {
        // The stream cannot continue, because bytes may have been lost.
        log.warn({ exitCode }, "shoal-core splice failed, so its exec or attach stream is closed");
        for (const stream of [source, target]) stream.destroy();
      }
      if (!from.socket.destroyed) from.handle.readStart();
    }

    source.on("data", onData);
  };
}

function findPlainSocket(stream: (Readable | Writable) & WrappedStream): PlainSocket | null {
  const socket = stream.wrapped ?? stream;
  if (!(socket instanceof Socket) || "encrypted" in socket) return null;
  const handle = (socket as { readonly _handle?: SocketHandle | null })._handle;
  return handle != null && handle.fd >= 0 ? { socket, handle } : null;
}

/** Resolves when the kernel has all earlier writes, or the stream is closed. */
function flush(stream: Writable): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      stream.off("close", done);
      resolve();
    };
    stream.once("close", done).write(Buffer.alloc(0), done);
  });
}

/** Resolves to the exit code, or to null if something else has killed the process. */
function runSplice(binary: string, from: PlainSocket, to: PlainSocket): Promise<number | null> {
  return new Promise<number | null>((resolve) => {
    const child = spawn(binary, ["splice"], {
      stdio: ["pipe", "ignore", "ignore", from.handle.fd, to.handle.fd],
      // The daemon's signals, such as Ctrl-C, must not reach it.
      detached: true,
    });
    // The process holds copies of the descriptors, which would keep a destroyed socket open.
    const kill = () => child.kill("SIGKILL");
    const finish = (exitCode: number | null) => {
      for (const { socket } of [from, to]) socket.off("close", kill);
      child.stdin?.destroy();
      resolve(exitCode);
    };
    for (const { socket } of [from, to]) socket.once("close", kill);
    child.on("error", () => child.pid === undefined && finish(exitCodes.notStarted));
    child.once("exit", (code) => {
      if (!child.killed) finish(code);
      else finish(to.socket.destroyed ? exitCodes.targetClosed : exitCodes.sourceFailed);
    });
  }).catch(() => exitCodes.notStarted);
}
