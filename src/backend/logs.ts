/** The log query and log line types that are shared by containers, tasks and services. */
import type { AuditNotes } from "../features/access/model/audit.ts";
import type { LogNames, LogRecord, LogRemoval } from "../features/logs/model/search.ts";
import type { LoggedTask } from "../features/logs/model/task-log.ts";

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

/** The logs that a request names. An empty scope covers all that the caller may read. */
export interface LogScope {
  readonly stack: string | null;
  readonly services: readonly string[];
  readonly task: string | null;
  readonly node: string | null;
}
export interface LogSearchQuery
  extends LogScope,
    Pick<LogsQuery, "follow" | "tail" | "sinceNs" | "untilNs"> {
  readonly grep: string | null;
  readonly ignoresCase: boolean;
}
/** The logs of existing and removed tasks. */
export interface LogBackend {
  /** Resolves once the nodes have accepted the search. */
  search(
    query: LogSearchQuery,
    signal: AbortSignal,
    audit?: AuditNotes,
  ): Promise<AsyncIterable<LogRecord>>;
  listNames(stack: string | null, signal: AbortSignal): Promise<LogNames>;
  remove(scope: LogScope, audit?: AuditNotes): Promise<LogRemoval>;
  /** Returns a task whose lines this manager has recently sent to `docker service logs`. */
  findRemovedTask(taskId: string): LoggedTask | undefined;
}
