/**
 * The API of the log search. `GET /shoal/v1/logs` answers with one LogRecord on each line
 * (application/x-ndjson). It requires the role that `docker service logs` requires.
 */

export const logsApiPath = "/shoal/v1/logs";

/**
 * The query parameters. Without `stack` and `service`, the search covers every service whose logs
 * the caller may read. Services and tasks may have been removed. Invalid values get status 400.
 */
export interface LogSearchParameters {
  readonly stack?: string;
  /** The name or ID of a service. The parameter may be repeated. */
  readonly service?: string | readonly string[];
  /** The ID of a task. */
  readonly task?: string;
  /** The host name or ID of the node on which the lines were written. */
  readonly node?: string;
  /** A regular expression in RE2 syntax. */
  readonly grep?: string;
  readonly "ignore-case"?: "1";
  /** Unix time in seconds, with an optional fraction, as for `docker service logs`. */
  readonly since?: string;
  readonly until?: string;
  /**
   * The number of most recent matching lines of all tasks together, or "all". The last lines of a
   * crash-looping service are `service=NAME&tail=20`.
   */
  readonly tail?: string;
  /** Keeps the response open and sends new lines. It cannot be combined with `until`. */
  readonly follow?: "1";
}

/** Lines arrive oldest first. While a log is followed, new lines arrive as the nodes send them. */
export interface LogLineRecord {
  readonly Type: "line";
  /** In RFC 3339 format, in UTC, with nine digits after the seconds. */
  readonly Time: string;
  readonly Stream: "stdout" | "stderr";
  /** Without the final line feed. A line longer than 16 KiB arrives as several records. */
  readonly Text: string;
  /** Empty if the service belongs to no stack. */
  readonly Stack: string;
  readonly Service: string;
  readonly ServiceID: string;
  readonly TaskID: string;
  /** 0 for a task of a global service. */
  readonly Slot: number;
  /** The host name of the node on which the task ran. */
  readonly Node: string;
  readonly NodeID: string;
}

/** Some lines may be missing, for example because a node is down. The search continues. */
export interface LogWarningRecord {
  readonly Type: "warning";
  readonly Message: string;
}

/** The last record. A response that lacks it was interrupted. */
export interface LogEndRecord {
  readonly Type: "end";
  /** Which limit ended the search early, and how to get the rest. Empty if none did. */
  readonly Truncated: string;
}

export type LogRecord = LogLineRecord | LogWarningRecord | LogEndRecord;

/** The answer to `DELETE /shoal/v1/logs`, which takes `stack`, `service` or `all=1`. */
export interface LogRemoval {
  readonly Files: number;
  readonly Bytes: number;
  /** The number of selected containers that still exist. Their logs stay, and are archived later. */
  readonly Containers: number;
  /** Says which name neither the swarm nor any archive has. Empty if all are known. */
  readonly Unknown: string;
  /** One message for each node that may still have such logs. */
  readonly Errors: readonly string[];
}

export const logNamesApiPath = "/shoal/v1/logs/names";

/**
 * The answer to `GET /shoal/v1/logs/names`, which takes `stack`. It names the existing and removed
 * stacks and services of which a reachable node has logs that the caller may read.
 */
export interface LogNames {
  readonly Stacks: readonly string[];
  readonly Services: readonly string[];
}
