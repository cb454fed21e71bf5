/** Reads and writes the JSON lines that begin a connection between the two nodes of a volume copy. */
import type { Duplex } from "node:stream";
import { failure } from "../../lib/errors.ts";

const lineBytesMax = 8_192;
/** Ends a listing. It sorts after all entries, which begin with a digit. */
export const listingTrailer = "~end\0";

export function writeLine(connection: Duplex, value: object): void {
  connection.write(`${JSON.stringify(value)}\n`);
}

/** Reads one line, and leaves the bytes after it in the stream. */
export function readLine(connection: Duplex): Promise<unknown> {
  return new Promise((resolve, reject) => {
    let received = Buffer.alloc(0);
    const finish = (settle: () => void) => {
      connection.off("readable", onReadable).off("close", onClose).off("end", onClose);
      try {
        settle();
      } catch (error) {
        reject(failure("invalid", "copying a volume: the other node sent invalid data", error));
      }
    };
    const onClose = () =>
      finish(() => reject(failure("unavailable", "the connection between the nodes was closed")));
    const onReadable = () => {
      for (let chunk = connection.read(); chunk !== null; chunk = connection.read()) {
        received = Buffer.concat([received, chunk]);
        const end = received.indexOf("\n");
        if (end < 0 && received.length <= lineBytesMax) continue;
        return finish(() => {
          if (end >= 0 && end + 1 < received.length) connection.unshift(received.subarray(end + 1));
          resolve(JSON.parse(received.subarray(0, Math.max(0, end)).toString()));
        });
      }
    };
    if (connection.destroyed) return onClose();
    connection.on("readable", onReadable).once("close", onClose).once("end", onClose);
  });
}
