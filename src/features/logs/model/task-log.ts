/** The log of one task: what the archive records about the task, its files and its lines. */
import { failure } from "../../../lib/errors.ts";

/** The content of `task.json`. It outlives the task's row and its service. */
export interface LoggedTask {
  readonly id: string;
  readonly clusterId: string;
  readonly serviceId: string;
  readonly serviceName: string;
  /** Empty if the service belonged to no stack. */
  readonly stack: string;
  readonly slot: number;
  readonly nodeId: string;
  readonly nodeName: string;
  readonly createdAtMs: number;
}

/** One file of a log, in the json-file format. */
export interface Segment {
  readonly name: string;
  /** The position in the task's log. Compression does not change it. */
  readonly sequence: number;
  readonly bytes: number;
  /** When the last line was written. */
  readonly modifiedMs: number;
  /** False while the file is also part of a container's log, so that it takes no additional space. */
  readonly isArchived: boolean;
}

/** `time` has nine digits after the seconds, so that times can be compared as text. */
export interface LogLine {
  readonly taskId: string;
  readonly time: string;
  readonly stream: "stdout" | "stderr";
  /** Includes the line ending. */
  readonly text: string;
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}

/** Lines in order of time. No later batch has a line before `reached`. */
export interface LineBatch {
  readonly lines: readonly LogLine[];
  readonly reached: string;
}

const timeMsMax = Date.UTC(9999, 0);

export function formatTimeMs(ms: number): string {
  return `${new Date(Math.min(Math.max(ms, 0), timeMsMax)).toISOString().slice(0, -1)}000000Z`;
}

export function formatTimeNs(ns: bigint): string {
  const fraction = String(ns < 0n ? 0n : ns % 1_000_000n).padStart(6, "0");
  return `${formatTimeMs(Number(ns / 1_000_000n)).slice(0, -7)}${fraction}Z`;
}

export function withoutLineEnding(text: string): string {
  return text.endsWith("\n") ? text.slice(0, text.endsWith("\r\n") ? -2 : -1) : text;
}

export function segmentName(sequence: number, isCompressed: boolean): string {
  return `${sequence}.log${isCompressed ? ".gz" : ""}`;
}

/** Returns null if the name is not that of a segment. */
export function parseSequence(name: string): number | null {
  const match = /^([1-9]\d{0,14})\.log(?:\.gz)?$/.exec(name);
  return match === null ? null : Number(match[1]);
}

export function isCompressed(name: string): boolean {
  return name.endsWith(".gz");
}

export function isId(text: unknown): text is string {
  return typeof text === "string" && /^[0-9a-z]{1,64}$/.test(text);
}

/** Checks a record from a file or from another node. Its IDs become parts of paths. */
export function readLoggedTask(value: unknown): LoggedTask {
  const { id, clusterId, serviceId, serviceName, stack, slot, nodeId, nodeName, createdAtMs } =
    (value ?? {}) as LoggedTask;
  const isValid =
    [id, clusterId, serviceId, nodeId].every(isId) &&
    [serviceName, stack, nodeName].every((text) => typeof text === "string") &&
    [slot, createdAtMs].every(Number.isFinite);
  if (!isValid) throw failure("invalid", "the record of a task's log is malformed");
  return { id, clusterId, serviceId, serviceName, stack, slot, nodeId, nodeName, createdAtMs };
}
