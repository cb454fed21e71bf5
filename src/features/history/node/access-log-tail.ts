/** Reads the requests that the proxy's access log has gained, also across its rotations. */
import { type FileHandle, open } from "node:fs/promises";
import { accessLogFilesMax } from "../../http/model/proxy.ts";

export interface LogPosition {
  readonly inode: number;
  readonly offset: number;
}

export interface LoggedRequest {
  /** When the request ended, in Unix seconds on the host's clock. */
  readonly time: number;
  /** The ID of the service. A request that the proxy has refused or redirected has none. */
  readonly id: string;
  readonly host: string;
  readonly uri: string;
  readonly status: number;
  readonly ms: number;
}

/** One chunk is parsed in a few milliseconds, and is longer than any line. */
const chunkBytes = 128 * 1024;

/** Calls `visit` for each request until it returns false, and returns the position of that request. */
export async function readRequests(
  path: string,
  start: LogPosition | null,
  visit: (request: LoggedRequest) => boolean,
): Promise<LogPosition | null> {
  const files: { handle: FileHandle; inode: number; size: number }[] = [];
  try {
    // All files are opened first, so that a rotation during the reading neither skips nor repeats one.
    for (
      let age = 0;
      age < accessLogFilesMax && (start === null || files[0]?.inode !== start.inode);
      age++
    ) {
      const handle = await open(age === 0 ? path : `${path}.${age}`).catch(() => null);
      if (handle === null) continue;
      const { ino: inode, size } = await handle.stat();
      if (files.some((file) => file.inode === inode)) await handle.close();
      else files.unshift({ handle, inode, size });
    }
    let position = start;
    for (const { handle, inode, size } of files) {
      let offset = start?.inode === inode && start.offset <= size ? start.offset : 0;
      while (offset < size) {
        const length = Math.min(chunkBytes, size - offset);
        const { buffer, bytesRead } = await handle.read(
          Buffer.allocUnsafe(length),
          0,
          length,
          offset,
        );
        const { consumed, isStopped } = visitLines(buffer.subarray(0, bytesRead), visit);
        if (isStopped) return { inode, offset: offset + consumed };
        // The last line is still being written. A whole chunk without a line is damage, and is skipped.
        if (consumed === 0 && bytesRead < chunkBytes) break;
        offset += consumed || bytesRead;
      }
      position = { inode, offset };
    }
    return position;
  } finally {
    await Promise.all(files.map(({ handle }) => handle.close()));
  }
}

function visitLines(chunk: Buffer, visit: (request: LoggedRequest) => boolean) {
  let consumed = 0;
  for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, consumed)) {
    const request = parseLine(chunk.toString("utf8", consumed, end));
    if (request !== null && !visit(request)) return { consumed, isStopped: true };
    consumed = end + 1;
  }
  return { consumed, isStopped: false };
}

/** Returns null for the proxy's own messages, a TCP connection, and a line that was cut off. */
function parseLine(line: string): LoggedRequest | null {
  if (!line.startsWith('{"log":"{')) return null;
  try {
    const { log, time } = JSON.parse(line) as { log: string; time: string };
    const { id, host, uri, status, ms, protocol } = JSON.parse(log) as LoggedRequest & {
      protocol: string;
    };
    return protocol === "TCP" ? null : { time: Date.parse(time) / 1000, id, host, uri, status, ms };
  } catch {
    return null;
  }
}
