/** The entries of the audit log. An entry names objects and fields, but never contains their values. */

import type { IdentityJson } from "../../login/model/identity.ts";

/** One line of the audit log, as it is stored and as the API returns it. */
export interface AuditEntry {
  /** The time in RFC 3339 format, in UTC with milliseconds, so that entries sort by this text. */
  readonly Time: string;
  /** The hostname of the node that handled the request. */
  readonly Node: string;
  /** The user's name, `root` for the Unix socket, or `anonymous` if authentication failed. */
  readonly User: string;
  /** The person or the pipeline that has logged in as the user. */
  readonly Identity?: IdentityJson;
  /** The serial number of the client certificate. */
  readonly Serial?: string;
  /** The client's IP address, `unix`, or the name of the task that used its socket. */
  readonly Source: string;
  /** The kind of listener that accepted the request. */
  readonly Via: string;
  /** The method and path, without the query. */
  readonly Request: string;
  readonly Verb: string;
  /** The kind of object, such as `service`. */
  readonly Kind: string;
  readonly Object: string;
  /** The file or directory of a volume that was requested, and the snapshot that was to be read. */
  readonly Path?: string;
  readonly Snapshot?: string;
  /** The stack of `Object`, or else the only stack that the request concerns. */
  readonly Stack: string;
  /** The stacks of a request that concerns several. */
  readonly Stacks?: readonly string[];
  /** `unknown` means that the client disconnected and the request did not finish. */
  readonly Result: "allowed" | "denied" | "failed" | "unknown";
  /** The HTTP status. It is absent if the connection became a stream. */
  readonly Status?: number;
  /** The right that a denied request lacked. */
  readonly Missing?: string;
  /** The object's version after the change. */
  readonly Version?: number;
  /** The paths of the fields that an update changed. */
  readonly Changed?: readonly string[];
  /** The objects that a request changed, if it concerns a stack or changed more than its target. */
  readonly Changes?: readonly ObjectChange[];
  /** The number of objects that did not fit into `Changes`. */
  readonly OmittedChanges?: number;
}

/** Tells the audit entry of a request what neither its path nor its changed rows show. */
export interface AuditNotes {
  /** Names stacks whose objects the request reads or removes. */
  noteStacks(stacks: Iterable<string>): void;
  /** Records an AccessDenied as a refusal, whatever the response says. */
  noteError(error: unknown): void;
  /** Records that a request with a successful status has done nothing. */
  noteFailure(): void;
}

export interface ObjectChange {
  readonly Kind: string;
  readonly Object: string;
  readonly Action: "create" | "update" | "remove";
  /** The paths of the fields that an update changed. */
  readonly Changed?: readonly string[];
}

export interface AuditQuery {
  /** An RFC 3339 time in the format of `AuditEntry.Time`. In all three fields, "" matches everything. */
  readonly since: string;
  readonly user: string;
  readonly stack: string;
}

export interface AuditPage {
  /** The matching entries, oldest first. */
  readonly Entries: readonly AuditEntry[];
  /** True if older matching entries were omitted. */
  readonly Truncated: boolean;
  /** The managers whose entries are missing. */
  readonly Unreachable: readonly { readonly Node: string; readonly Error: string }[];
}

/**
 * @limit API requests: Entries that `shoal audit` returns. The newest entries are returned, with a
 * warning.
 */
export const auditEntriesMax = 10_000;

export function matchesAuditQuery(entry: AuditEntry, { since, user, stack }: AuditQuery): boolean {
  return (
    entry.Time >= since &&
    (user === "" || entry.User === user) &&
    (stack === "" || entry.Stack === stack || entry.Stacks?.includes(stack) === true)
  );
}

/** Merges pages into one that is sorted by time. */
export function mergeAuditPages(pages: readonly AuditPage[]): AuditPage {
  const entries = pages
    .flatMap(({ Entries }) => Entries)
    .sort((a, b) => (a.Time < b.Time ? -1 : a.Time > b.Time ? 1 : 0));
  return {
    Entries: entries.slice(-auditEntriesMax),
    Truncated: entries.length > auditEntriesMax || pages.some(({ Truncated }) => Truncated),
    Unreachable: pages.flatMap(({ Unreachable }) => Unreachable),
  };
}
