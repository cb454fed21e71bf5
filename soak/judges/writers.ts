/** Finds the writer of each change to a service. */
import { auditPath } from "../../src/backend/access.ts";
import type { AuditEntry, AuditPage } from "../../src/features/access/model/audit.ts";
import type { RevisionJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { Operator } from "../operator.ts";
import { isInProgress, readHistory } from "./atomic.ts";
import { findLeaderWork, type ServiceChange, type TracedChange, type Writer } from "./changes.ts";

/** A command, and what was known before it began. */
export interface Suspect {
  readonly user: string;
  /** The command's words if it has reported a write, and none otherwise. */
  readonly words: readonly string[];
  readonly beganAt: number;
  readonly deploying: readonly string[];
}

/** Returns the stacks whose atomic deployment the leader is carrying out or undoing. */
export async function listDeploying(operator: Operator): Promise<readonly string[]> {
  if (operator.isSettled) return [];
  const books = operator.books.filter(({ wasAtomic }) => wasAtomic);
  const stacks: string[] = [];
  for (const { team } of [...books, ...operator.startedProjects]) {
    const latest = (await readHistory(operator, team.stack))?.at(-1);
    if (latest !== undefined && isInProgress(latest)) stacks.push(team.stack);
  }
  return stacks;
}

export async function traceChange(
  operator: Operator,
  change: ServiceChange,
  suspect: Suspect,
): Promise<TracedChange> {
  // The revisions of a service are removed with it.
  const path = change.after && `/shoal/v1/services/${change.after.ID}/history`;
  const revisions = path ? await operator.read<RevisionJson[]>(path) : null;
  return { ...change, writers: findWriters(change, suspect, revisions ?? []) };
}

export function findWriters(
  change: ServiceChange,
  { user, words, beganAt, deploying }: Suspect,
  revisions: readonly Pick<RevisionJson, "Revision" | "CreatedAt" | "User" | "Message">[],
): readonly Writer[] {
  const writers: Writer[] = revisions
    .filter(({ CreatedAt }) => Date.parse(CreatedAt) > beganAt)
    .map(({ Revision, CreatedAt, User, Message }) => ({
      // The leader undoes a deployment in the name of its author.
      user: Message.startsWith("automatic, ") ? null : User,
      evidence: `revision ${Revision} of the service at ${CreatedAt}, "${Message}"`,
    }));
  // Scaling and removing a service add no revision.
  const names = [change.name, change.stack, change.before?.ID];
  if (words.some((word) => names.includes(word.replace(/=\d+$/, ""))))
    writers.push({ user, evidence: `"${words.join(" ")}" has succeeded` });
  const work = findLeaderWork(change, deploying);
  return work === null ? writers : [...writers, { user: null, evidence: work }];
}

/** Adds the users' requests since that time to the transcript, if the site has an audit log. */
export async function noteAuditLog(
  operator: Pick<Operator, "read" | "note">,
  since: number,
): Promise<void> {
  const page = await operator.read<AuditPage>(`${auditPath}?since=${Math.floor(since / 1_000)}`);
  if (page === null) return;
  operator.note("# The audit log of the last step follows. The leader's own writes are not in it.");
  for (const entry of page.Entries) operator.note(`#   ${describeEntry(entry)}`);
  for (const { Node } of page.Unreachable) operator.note(`#   The entries of ${Node} are missing.`);
}

function describeEntry({ Time, User, Verb, Kind, Object: name, ...entry }: AuditEntry): string {
  const changes = (entry.Changes ?? []).map((one) =>
    [one.Action, one.Kind, one.Object, ...(one.Changed ?? [])].join(" "),
  );
  const results = [entry.Result, ...(entry.Changed ?? []), ...changes];
  return `${Time} ${User}: ${Verb} ${Kind} ${name}: ${results.join(", ")}`;
}
