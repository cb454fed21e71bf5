/** What the operator remembers of the project that it edits. */
import { DatabaseLedger } from "../judges/edits.ts";
import type { Project } from "./project.ts";

export class EditBook {
  readonly ledger: DatabaseLedger = new DatabaseLedger();
  /** The versions whose deployments have succeeded, without those that were rolled back. */
  readonly versions: Project[] = [];
  /** True if the stack has exactly the services of the last version. */
  isCurrent = false;
  /** The last version that served each database. Deploying it again must bring the rows back. */
  readonly homes: Map<string, Project> = new Map();
  /** The volumes and folders that a database has had at another path than its data directory. */
  readonly misplaced: Set<string> = new Set();
  /** When the last request began that the site served without a password. */
  openAt: number = Number.NEGATIVE_INFINITY;
  /** The files as the transcript has last shown them. */
  shownFiles: Readonly<Record<string, string>> = {};
}
