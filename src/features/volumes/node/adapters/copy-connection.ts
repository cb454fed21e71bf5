/** The connection between the two nodes of a volume copy: its JSON lines, and the reason why it ended. */
import type { Duplex } from "node:stream";
import { failure, ShoalError } from "../../../../lib/errors.ts";

const lineBytesMax = 8_192;
/** Ends a listing. It sorts after all entries, which begin with a digit. */
export const listingTrailer = "~end\0";
/** A client recognizes a source of an earlier release by this error. */
export const unknownOperationText = "the other node requested an unknown operation";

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
    const onClose = () => finish(() => reject(closeReason(connection)));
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
    if (connection.destroyed || connection.readableEnded) return onClose();
    connection.on("readable", onReadable).once("close", onClose).once("end", onClose);
  });
}

/** Returns the error for a connection that has ended too early. */
export function closeReason({ errored }: Duplex): ShoalError {
  if (errored instanceof ShoalError) return errored;
  const detail = errored === null ? "" : ` (${errored.message})`;
  return failure("unavailable", `the connection between the nodes was closed${detail}`, errored);
}

/** Calls `listener` once, when no more data can arrive on the connection. */
export function onEnded(connection: Duplex, listener: () => void): void {
  const finish = () => {
    connection.off("end", finish).off("close", finish);
    listener();
  };
  if (connection.destroyed || connection.readableEnded) listener();
  else connection.on("end", finish).on("close", finish);
}
