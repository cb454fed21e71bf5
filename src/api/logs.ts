/** Logs as docker streams them: frames of stdout and stderr, each line with its time and details in front (moby httputils/write_log_stream.go, stdcopy). */

import type { LogsQuery, TaskLogLine } from "../backend/logs.ts";
import { failure } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { parseTimestamp, withNineDigits } from "./convert/time.ts";
import type { OpenStream } from "./reply.ts";
import type { Query } from "./request.ts";
import { WriteBatch } from "./write-batch.ts";

/** Stream numbers of a frame's header. */
export const streamNumbers = { stdout: 1, stderr: 2, systemError: 3 } as const;

/** How lines are written. */
export interface LineFormat {
  readonly timestamps: boolean;
  readonly details: boolean;
}

/** Reads the query of a logs request. Throws ShoalError("invalid") in docker's words. */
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

/** Writes every line, as a frame unless it comes from a terminal: docker's command expects none there. A failure after the headers becomes a frame of the third stream, which docker's command prints. */
export async function writeLogs(
  stream: OpenStream,
  lines: AsyncIterable<TaskLogLine>,
  format: LineFormat,
  detailsOf: (line: TaskLogLine) => string,
  terminal: boolean,
): Promise<void> {
  const framed = (number: 1 | 2 | 3, bytes: Uint8Array) =>
    terminal ? bytes : frame(number, bytes);
  const batch = new WriteBatch(stream);
  try {
    for await (const line of lines) {
      batch.add(framed(streamNumbers[line.stream], formatLine(line, format, detailsOf)));
      if (batch.isBlocked) await batch.flush();
      if (stream.signal.aborted) break;
    }
    await batch.flush();
  } catch (error) {
    await batch.flush();
    if (!stream.signal.aborted) {
      const text = `Error grabbing logs: ${clientMessage(error)}\n`;
      await stream.write(framed(streamNumbers.systemError, Buffer.from(text)));
    }
  } finally {
    stream.end();
  }
}

/** The details of a line of a service: docker's command finds node, service and task by them. */
export function swarmDetails(line: TaskLogLine): string {
  return [
    `com.docker.swarm.node.id=${encodeURIComponent(line.nodeId)}`,
    `com.docker.swarm.service.id=${encodeURIComponent(line.serviceId)}`,
    `com.docker.swarm.task.id=${encodeURIComponent(line.taskId)}`,
    ...Object.entries(line.attributes ?? {}).map((pair) => pair.map(encodeURIComponent).join("=")),
  ].join(",");
}

/** A frame: stream number, three zeros, length in four octets, payload. */
export function frame(stream: 1 | 2 | 3, payload: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(8 + payload.length);
  bytes.writeUInt32BE(stream * 2 ** 24, 0);
  bytes.writeUInt32BE(payload.length, 4);
  bytes.set(payload, 8);
  return bytes;
}

/** A line with what goes before it. */
export function formatLine(
  line: TaskLogLine,
  format: LineFormat,
  detailsOf: (line: TaskLogLine) => string,
): Uint8Array {
  let before = "";
  if (format.timestamps) before += `${withNineDigits(line.time)} `;
  if (format.details) before += `${detailsOf(line)} `;
  return before === "" ? line.line : Buffer.concat([Buffer.from(before), line.line]);
}

/** How many lines of a service or task are wanted; -1: all. */
export function readServiceTail(text: string): number {
  if (text === "" || text === "all") return -1;
  if (!/^-?\d{1,15}$/.test(text)) {
    throw failure("invalid", 'tail value must be a positive integer or "all"');
  }
  if (Number(text) < 0) throw failure("invalid", "negative tail values not supported");
  return Number(text);
}

/** Of a container docker shows everything when it is told no number (moby daemon/logs.go). */
export function readContainerTail(text: string): number {
  return /^\d{1,15}$/.test(text) ? Number(text) : -1;
}

/** "0" asks for everything, as in docker. */
function zeroAsUnset(text: string): string {
  return text === "0" ? "" : text;
}
