/** The log query and log line types that are shared by containers, tasks and services. */

export interface TaskLogLine {
  readonly taskId: string;
  readonly serviceId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  /** The timestamp in RFC 3339 format with nanoseconds. */
  readonly time: string;
  /** The raw line, including its line terminator. */
  readonly line: Uint8Array;
  /** The tag, labels and environment variables selected by the log options, if any. */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}
export interface LogsQuery {
  readonly follow: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /** The number of most recent lines to return, or -1 for all. */
  readonly tail: number;
  /** The start time in Unix nanoseconds, or null to read from the beginning. */
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
