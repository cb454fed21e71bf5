/**
 * Streams logs in Docker's format: stdout and stderr frames, with an optional timestamp and details
 * before each line. See httputils/write_log_stream.go and stdcopy in moby.
 */

import type { LogsQuery, TaskLogLine } from "../backend/logs.ts";
import { failure } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { parseTimestamp, withNineDigits } from "./convert/time.ts";
import type { OpenStream } from "./reply.ts";
import type { Query } from "./request.ts";
import { WriteBatch } from "./write-batch.ts";

/** The stream numbers used in frame headers. */
export const streamNumbers = { stdout: 1, stderr: 2, systemError: 3 } as const;

/** The prefixes to add to each line. */
export interface LineFormat {
  readonly timestamps: boolean;
  readonly details: boolean;
}

/** Reads the query of a logs request. Throws ShoalError("invalid") with Docker's message. */
export function readLogsQuery(
  query: Query,
  signal: AbortSignal,
  readTail: (text: string) => number,
): { readonly logs: LogsQuery; readonly format: LineFormat } {
  const stdout = query.flag("stdout");
  const stderr = query.flag("stderr");
  if (!stdout && !stderr) {
    throw failure("invalid", "Bad parameters: you must choose at least one stream");
  }
  return {
    logs: {
      follow: query.flag("follow"),
      stdout,
      stderr,
      tail: readTail(query.get("tail")),
      sinceNs: parseTimestamp("since", zeroAsUnset(query.get("since"))),
      untilNs: parseTimestamp("until", zeroAsUnset(query.get("until"))),
      signal,
    },
    format: { timestamps: query.flag("timestamps"), details: query.flag("details") },
  };
}

/**
 * Writes each line as a frame, or unframed for a terminal, as the Docker CLI expects. An error
 * after the headers is sent on the system error stream, which the CLI prints.
 */
export async function writeLogs(
  stream: OpenStream,
  lines: AsyncIterable<TaskLogLine>,
  format: LineFormat,
  getDetails: (line: TaskLogLine) => string,
  terminal: boolean,
): Promise<void> {
  const toFrame = (streamNumber: 1 | 2 | 3, bytes: Uint8Array) =>
    terminal ? bytes : frame(streamNumber, bytes);
  const batch = new WriteBatch(stream);
  try {
    for await (const line of lines) {
      batch.add(toFrame(streamNumbers[line.stream], formatLine(line, format, getDetails)));
      if (batch.isBlocked) await batch.flush();
      if (stream.signal.aborted) break;
    }
    await batch.flush();
  } catch (error) {
    await batch.flush();
    if (!stream.signal.aborted) {
      const text = `Error grabbing logs: ${clientMessage(error)}\n`;
      await stream.write(toFrame(streamNumbers.systemError, Buffer.from(text)));
    }
  } finally {
    stream.end();
  }
}

/**
 * Returns the details of a service log line, from which the Docker CLI resolves the node, service
 * and task.
 */
export function swarmDetails(line: TaskLogLine): string {
  return [
    `com.docker.swarm.node.id=${encodeURIComponent(line.nodeId)}`,
    `com.docker.swarm.service.id=${encodeURIComponent(line.serviceId)}`,
    `com.docker.swarm.task.id=${encodeURIComponent(line.taskId)}`,
    ...Object.entries(line.attributes ?? {}).map((pair) => pair.map(encodeURIComponent).join("=")),
  ].join(",");
}

/**
 * Builds a frame: the stream number, three zero bytes, a 4-byte big-endian length, and the payload.
 */
export function frame(stream: 1 | 2 | 3, payload: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(8 + payload.length);
  bytes.writeUInt32BE(stream * 2 ** 24, 0);
  bytes.writeUInt32BE(payload.length, 4);
  bytes.set(payload, 8);
  return bytes;
}

/** Returns the line with the requested timestamp and details prefixes. */
export function formatLine(
  line: TaskLogLine,
  format: LineFormat,
  getDetails: (line: TaskLogLine) => string,
): Uint8Array {
  let prefix = "";
  if (format.timestamps) prefix += `${withNineDigits(line.time)} `;
  if (format.details) prefix += `${getDetails(line)} `;
  return prefix === "" ? line.line : Buffer.concat([Buffer.from(prefix), line.line]);
}

/** Parses `tail` for service or task logs. Returns -1 for all lines. */
export function readServiceTail(text: string): number {
  if (text === "" || text === "all") return -1;
  if (!/^-?\d{1,15}$/.test(text)) {
    throw failure("invalid", 'tail value must be a positive integer or "all"');
  }
  if (Number(text) < 0) throw failure("invalid", "negative tail values not supported");
  return Number(text);
}

/**
 * Parses `tail` for container logs. As in Docker, anything other than a number selects all lines
 * (daemon/logs.go in moby).
 */
export function readContainerTail(text: string): number {
  return /^\d{1,15}$/.test(text) ? Number(text) : -1;
}

/** As in Docker, "0" means no time limit. */
function zeroAsUnset(text: string): string {
  return text === "0" ? "" : text;
}
