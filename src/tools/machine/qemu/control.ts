/** A client for the QEMU Machine Protocol (QMP) that runs one command over a Unix socket. */
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { failure } from "../../../lib/errors.ts";
import { qemuCommandTimeoutMs } from "../limits.ts";

/**
 * Runs a command without arguments and returns its result. Throws `unavailable` if QEMU does not
 * respond.
 */
export async function runQmpCommand(
  socketPath: string,
  command: "stop" | "cont" | "quit" | "query-status",
): Promise<{ readonly status?: string }> {
  const socket = connect(socketPath);
  socket.setTimeout(qemuCommandTimeoutMs, () => socket.destroy(new Error("QEMU did not respond")));
  try {
    const socketError = new Promise<never>((_, reject) => socket.once("error", reject));
    const response = negotiateAndExecute(
      createInterface(socket),
      (request) => {
        socket.write(`${JSON.stringify({ execute: request })}\n`);
      },
      command,
    );
    return await Promise.race([response, socketError]);
  } catch (error) {
    throw failure(
      "unavailable",
      `sending ${command} to QEMU at ${socketPath}: ${String(error)}`,
      error,
    );
  } finally {
    socket.destroy();
  }
}

async function negotiateAndExecute(
  lines: AsyncIterable<string>,
  send: (command: string) => void,
  command: string,
): Promise<{ readonly status?: string }> {
  let hasNegotiated = false;
  for await (const line of lines) {
    const message = JSON.parse(line) as {
      QMP?: unknown;
      return?: { status?: string };
      error?: { desc?: string };
    };
    if (message.error !== undefined)
      throw new Error(message.error.desc ?? "QEMU rejected the command");
    if (message.QMP !== undefined) send("qmp_capabilities");
    else if (message.return !== undefined) {
      if (hasNegotiated) return message.return;
      hasNegotiated = true;
      send(command);
    }
    // Other messages are events, which are ignored.
  }
  // QEMU may close the connection before it responds to quit.
  if (command === "quit") return {};
  throw new Error("QEMU closed the connection");
}
