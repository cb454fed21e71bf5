/** The history of services and stacks. A revision never contains registry credentials or secrets. */

import type { ServiceSpec } from "../../../model/service.ts";
import type { Meta, Stored } from "../../../model/stored.ts";
import type { RevisionOutcome } from "./deployment.ts";
import type { Origin } from "./origin.ts";
import type { RevisionSource } from "./revision-source.ts";
import type { Rollout } from "./rollout.ts";

/** @limit Stacks and revisions: Revisions of a service or a stack. The oldest one is removed. */
export const revisionsMax = 10;
/** @limit Stacks and revisions: Message of a revision, in characters. */
export const revisionMessageLengthMax = 1_024;
/**
 * @limit Stacks and revisions: Spec in a service's revision, in bytes. A larger spec gets no
 * revision.
 *
 * The maximum size of a service spec that gets a revision, in bytes of JSON.
 */
export const revisionSpecBytesMax: number = 256 * 1024;
/**
 * @limit Stacks and revisions: Specs in a stack's revision, in bytes. A larger revision cannot be
 * restored, and the deployment shows a warning.
 *
 * The maximum total size of the specs in a stack's revision, in bytes of JSON.
 */
export const stackRevisionBytesMax: number = 1024 * 1024;
/**
 * @limit Stacks and revisions: Stack file in a revision, in bytes. The dashboard shows the export
 * instead.
 */
export const stackFileBytesMax: number = 256 * 1024;

/** A spec as a revision stores it. It refers to networks by name, because they may be created again. */
export type ArchivedSpec = ServiceSpec;

export interface Revision extends Stored, RevisionSource {
  /** Set once the revision has given up its images. It can then no longer be restored. */
  readonly imageRemoval?: {
    /** The name of the node that was short of disk space. */
    readonly nodeName: string;
    /** The row's metadata before this field was written. */
    readonly written: Pick<Meta, "version" | "updatedAt">;
  };
}

export interface ServiceRevision extends Revision {
  readonly serviceId: string;
  readonly number: number;
  readonly spec: ArchivedSpec;
  /** How the preceding revision stood when this one replaced it. It selects the target of a rollback. */
  readonly previousOutcome: RevisionOutcome | null;
}

export interface StackRevision extends Revision {
  readonly stack: string;
  readonly number: number;
  /** The state of the writes. It stays `incomplete` if the manager stops before the last one. */
  readonly state: "incomplete" | "failed" | "written";
  /** The services that the deployment defined. It is null if they cannot be restored. */
  readonly services: readonly ArchivedSpec[] | null;
  /** The names of the stack's other services, which the deployment left in place. */
  readonly otherServices: readonly string[];
  /** The text of the stack file, if the client sent it. */
  readonly file: string | null;
  /** The files that the services come from. A revision whose client names none inherits them. */
  readonly origin?: Origin;
  /** As for a service. It is `deployed` also if the services have recovered from a failure. */
  readonly previousOutcome: RevisionOutcome | null;
  /** The services that explain `previousOutcome`. Only a revision without a deployment's row has them. */
  readonly previousServices?: ServiceOutcomes;
  /** True if the revision undoes a deployment that had not succeeded. */
  readonly isAbort?: true;
  /** True if the revision only moves the services that it defines to a new digest of their tag. */
  readonly isImageUpdate?: true;
  /** The atomic deployment, if a manager of an earlier release has had to read it. A row takes precedence. */
  readonly rollout?: Rollout;
}

export type ServiceOutcomes = readonly {
  readonly name: string;
  readonly outcome: RevisionOutcome;
}[];

/** Returns the metadata of a deployment's last write to the row, which orders it among other rows. */
export function getWrittenMeta({ meta, imageRemoval }: Revision): Meta {
  return imageRemoval === undefined ? meta : { ...meta, ...imageRemoval.written };
}
