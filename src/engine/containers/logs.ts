/**
 * The interface through which the engine reads container logs.
 * engine/adapters/containers/logs/json-file-log.ts implements it for Docker's json-file format.
 */

export interface ContainerLogLine {
  readonly stream: "stdout" | "stderr";
  /** The timestamp in RFC 3339 format with nanoseconds. */
  readonly time: string;
  /**
   * The line as written, including its line ending. A line longer than 16 KiB is split into several
   * entries.
   */
  readonly line: Uint8Array;
  /** The tag, labels and variables that the log options select, if any. */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}
export interface ContainerLogQuery {
  /**
   * If null, only existing lines are read. Otherwise new lines are streamed until this promise
   * resolves (the container exited) or `signal` aborts.
   */
  readonly follow: Promise<void> | null;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /**
   * The number of lines to read from the end of the log, counted before other filters apply. -1
   * means all lines.
   */
  readonly tail: number;
  /** The bounds of the time range, in nanoseconds since the Unix epoch. */
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
export interface ContainerLogs {
  /**
   * Reads the log whose current file is `path`. A file that does not exist yet is treated as empty.
   */
  read(path: string, query: ContainerLogQuery): AsyncIterable<ContainerLogLine>;
}
