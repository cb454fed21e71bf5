/** The log query and the log line that containers, tasks and services share. */

export interface TaskLogLine {
  readonly taskId: string;
  readonly serviceId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  /** RFC 3339 with nanoseconds. */
  readonly time: string;
  /** As written, with its line end. */
  readonly line: Uint8Array;
  /** The tag, labels and variables that the log options select; absent: none. */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}
export interface LogsQuery {
  readonly follow: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /** -1: all. */
  readonly tail: number;
  /** Unix nanoseconds; null: from the start. */
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
