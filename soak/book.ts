/** What the operator remembers of one stack. */
import { RowLedger, type Snapshot } from "./judges/rows.ts";
import { type StackFile, type Team, volumeOf } from "./stack-file.ts";
import { nameRelease, type SwarmState } from "./state.ts";

export class StackBook {
  readonly team: Team;
  readonly volume: string;
  readonly ledger: RowLedger;
  /** The team's stack file, or null before the first deployment. */
  file: StackFile | null = null;
  /** The releases that were aborted, as `SERVICE:RELEASE`. */
  readonly rejected: Set<string> = new Set();
  /** The releases that ran on all tasks of their service before any abort, as `SERVICE:RELEASE`. */
  readonly succeeded: Set<string> = new Set();
  /** The quota of tasks, or null if there is none. It is infinite if the operator cannot know it. */
  tasksMax: number | null = null;
  /** True if the stack was removed since the swarm last settled, so that its network may linger. */
  wasRemoved = false;
  /** True once the stack has had an atomic deployment, which the leader continues by itself. */
  wasAtomic = false;
  /** True if the operator has destroyed the volume's directory, so that advice may give it up. */
  isDataDestroyed = false;
  /** Identifies the data that the volume has. It is null if the operator cannot know it. */
  lineage: number | null = 1;
  #lineageCount = 1;
  /** The newest snapshot of each lineage, which retention must keep. */
  readonly snapshots: Map<number, Snapshot> = new Map();
  /** The rows of the data that the last command replaced and kept, or null. */
  keptRows: readonly string[] | null = null;
  /** The beginning of the file `writers`, if two writers were already reported for it. */
  reportedWriters = "";

  constructor(team: Team) {
    this.team = team;
    this.volume = volumeOf(team.stack);
    this.ledger = new RowLedger(team.stack);
  }

  /** Records the releases of the services that are as specified. */
  recordReleases(state: SwarmState): void {
    for (const service of state.servicesOf(this.team.stack)) {
      const release = nameRelease(service);
      if (this.rejected.has(release) || state.runningTasks(service).length === 0) continue;
      if (state.findDeviation(service) === null) this.succeeded.add(release);
    }
  }

  /** Records a command that may replace the volume's data, and keeps the rows before `lossAfter`. */
  mayReplaceData(lossAfter?: number): void {
    this.ledger.allowLoss(lossAfter);
    this.keptRows = null;
    if (lossAfter === undefined) this.lineage = null;
  }

  /** Records that the volume's name will refer to new data. */
  beginLineage(): void {
    this.lineage = ++this.#lineageCount;
  }

  /** Records a backup, after which retention may remove the lineage's earlier snapshots. */
  mayBackUp(): void {
    if (this.lineage === null) this.snapshots.clear();
    else this.snapshots.delete(this.lineage);
  }
}
