/** QEMU's control protocol (QMP): one command over a unix socket. */
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { failure } from "../../lib/errors.ts";
import { controlMs } from "../limits.ts";

/** Runs a command without arguments. Answers what it returned. Throws `unavailable` when QEMU does not answer. */
export async function control(
  socketPath: string,
  command: "stop" | "cont" | "quit" | "query-status",
): Promise<{ readonly status?: string }> {
  const socket = connect(socketPath);
  socket.setTimeout(controlMs, () => socket.destroy(new Error("it does not answer")));
  try {
    const failed = new Promise<never>((_, reject) => socket.once("error", reject));
    const answered = answerOf(
      createInterface(socket),
      (request) => {
        socket.write(`${JSON.stringify({ execute: request })}\n`);
      },
      command,
    );
    return await Promise.race([answered, failed]);
  } catch (error) {
    throw failure(
      "unavailable",
      `telling QEMU at ${socketPath} to ${command}: ${String(error)}`,
      error,
    );
  } finally {
    socket.destroy();
  }
}

async function answerOf(
  lines: AsyncIterable<string>,
  ask: (command: string) => void,
  command: string,
): Promise<{ readonly status?: string }> {
  let isReady = false;
  for await (const line of lines) {
    const message = JSON.parse(line) as {
      QMP?: unknown;
      return?: { status?: string };
      error?: { desc?: string };
    };
    if (message.error !== undefined) throw new Error(message.error.desc ?? "it refused");
    if (message.QMP !== undefined) ask("qmp_capabilities");
    else if (message.return !== undefined) {
      if (isReady) return message.return;
      isReady = true;
      ask(command);
    }
    // Anything else is an event.
  }
  // quit may end the connection before its answer.
  if (command === "quit") return {};
  throw new Error("it closed the connection");
}
