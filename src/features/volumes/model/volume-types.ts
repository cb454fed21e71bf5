/** The JSON of the /shoal/v1/volumes routes, as the CLI and the dashboard read it. */

interface NodeReferenceJson {
  readonly NodeID: string;
  /** The hostname. */
  readonly Node: string;
}

export interface ManagedVolumeJson extends NodeReferenceJson {
  readonly ID: string;
  readonly Name: string;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Mode: "pinned" | "follow";
  readonly State: string;
  readonly Notice: string;
  readonly CopyID: string;
  readonly Generation: number;
  readonly Lineage: string;
  readonly Stack: string;
  /** Set for a kept copy: the volume whose data it was, and when it was set aside. */
  readonly KeptFrom: { readonly Name: string; readonly At: string } | null;
  readonly KeptCopies: readonly string[];
  /** The copies beside the valid one, newest first. Absent in the response of an earlier release. */
  readonly Copies?: readonly (NodeReferenceJson & {
    readonly Role: string;
    readonly TakenAt: string | null;
  })[];
  /** The copy that the last move has left on its source. */
  readonly Fallback: (NodeReferenceJson & { readonly TakenAt: string }) | null;
  /** The disk usage in bytes, or null if it has not been measured. */
  readonly Size: number | null;
  readonly Services: readonly string[];
  readonly Transfer: (NodeReferenceJson & { readonly ID: string; readonly Phase: string }) | null;
  readonly Failures: readonly { readonly TransferID: string; readonly Reason: string }[];
  /** Absent in the response of an earlier release. */
  readonly Pauses?: readonly { readonly Cause: string; readonly Seconds: number }[];
  readonly Standby: (NodeReferenceJson & { readonly TakenAt: string }) | null;
  readonly Backup: VolumeBackupJson | null;
  /** The release steps that the data lacks, with the remedy. Absent in the response of an earlier release. */
  readonly MissingSteps?: readonly string[];
}

export interface MoveTargetJson extends NodeReferenceJson {
  /** The reason why the volume and its tasks cannot move to the node, or null. */
  readonly Problem: string | null;
}

export interface SnapshotJson {
  readonly ID: string;
  readonly Time: string;
  readonly Size: number | null;
  readonly Mode: string;
  /** These fields are absent in a volume's `Backup`, and if the manager runs an earlier release. */
  readonly Data?: "current" | "earlier" | "other-swarm" | "unknown";
  readonly Lineage?: string;
  readonly Stack?: string;
  readonly Swarm?: string;
}

export interface VolumeBackupJson {
  /** Empty if the volume has a backup, but no longer the label `shoal.backup`. */
  readonly Secret?: string;
  readonly Schedule?: string;
  readonly Mode?: string;
  readonly DueAt?: string | null;
  readonly QueuedJobID: string | null;
  readonly Job: {
    readonly ID: string;
    readonly Kind: "backup" | "maintenance" | "verification";
    readonly Phase: string;
    readonly Locked?: boolean;
    readonly BytesDone: number;
    readonly BytesTotal: number;
  } | null;
  readonly Last: {
    readonly JobID: string;
    readonly Snapshot: SnapshotJson;
    readonly Warning: string;
    /** True if the label has named another secret since. */
    readonly OtherRepository?: true;
  } | null;
  readonly Failure: { readonly JobID: string; readonly Reason: string } | null;
  readonly QueuedVerificationID?: string | null;
  readonly Verification?: { readonly JobID: string; readonly Error: string } | null;
  readonly AbortedVerification?: { readonly JobID: string; readonly Reason: string } | null;
  readonly CheckFailed?: boolean;
}

export interface StartedTransferJson {
  readonly TransferID: string;
  readonly CopyID: string;
}
