/** The messages about archived logs: their settings, their search and their copies. */
import type { LogInventory, LogSelector } from "../features/logs/model/selector.ts";
import type { LineBatch, LoggedTask } from "../features/logs/model/task-log.ts";
import { shoalLabels } from "../model/labels.ts";

/** What the leader tells each node. */
export interface LogAssignment {
  readonly retentionMs: number;
  /** Null selects the default, which depends on the node's disk. */
  readonly spaceBytes: number | null;
  readonly needsCopy: boolean;
  /** The node that holds this node's copy. Null if none is needed or available. */
  readonly partner: {
    readonly nodeId: string;
    readonly name: string;
    readonly address: string;
  } | null;
  /** The IDs of the nodes whose partner this node is. */
  readonly origins: readonly string[];
}

export const defaultLogAssignment: LogAssignment = {
  retentionMs: shoalLabels.logRetention.fallback,
  spaceBytes: null,
  needsCopy: false,
  partner: null,
  origins: [],
};

export interface LineFilter {
  readonly grep: string | null;
  readonly ignoresCase: boolean;
  /** Both bounds are inclusive, and have the format of `LogLine.time`. */
  readonly since: string | null;
  readonly until: string | null;
  readonly streams: readonly ("stdout" | "stderr")[];
  /** The number of most recent lines, or -1 for all. */
  readonly tail: number;
  /** As for `docker service logs`, `tail` applies to each task, and the time is not limited. */
  readonly isServiceLog: boolean;
}

/** The first frame that a manager sends to `clusterPaths.logArchive`. */
export type ArchiveRequest =
  SearchRequest | { readonly kind: "remove"; readonly selector: LogSelector };

export interface SearchRequest {
  readonly kind: "search";
  readonly selector: LogSelector;
  readonly filter: LineFilter;
  readonly follow: boolean;
  /** The nodes that answer this search themselves. */
  readonly presentNodeIds: readonly string[];
}

/** A node sends `started`, any number of `lines`, and `finished`. If it follows, more `lines` come. */
export type SearchReply =
  | SearchStart
  /** `tasks` describes the tasks that appear for the first time. */
  | ({ readonly kind: "lines"; readonly tasks: readonly LoggedTask[] } & LineBatch)
  /** `limit` names the limit that ended the search early. */
  | { readonly kind: "finished"; readonly limit: string | null };

export interface SearchStart extends LogInventory {
  readonly kind: "started";
  /** The absent nodes whose copies are read. */
  readonly copies: readonly {
    readonly nodeId: string;
    readonly nodeName: string;
    readonly endsAtMs: number;
  }[];
  readonly warnings: readonly string[];
}

export interface RemovalReply extends LogInventory {
  readonly files: number;
  readonly bytes: number;
  /** The number of selected tasks whose container exists, and so keeps its log. */
  readonly containers: number;
}

/** A frame that a node sends to `clusterPaths.logCopy`. Its body has the bytes of all pieces. */
export interface CopyRequest {
  readonly pieces: readonly CopyPiece[];
}

/** A part of a file. A piece without bytes asks how much of the file the partner has. */
export interface CopyPiece {
  readonly task: LoggedTask;
  readonly name: string;
  readonly offset: number;
  readonly length: number;
  readonly fileBytes: number;
  readonly modifiedMs: number;
}

export interface CopyReply {
  /** For each piece, the number of bytes of its file that the partner has. */
  readonly heldBytes: readonly number[];
}
