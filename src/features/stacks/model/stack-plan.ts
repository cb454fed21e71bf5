/** The JSON responses of the API's routes for plans, deployments and revisions. */
import type { DiagnosisJson } from "../../../model/diagnosis.ts";
import type { IdentityJson } from "../../login/model/identity.ts";
import type { CommitJson } from "./commit.ts";
import type { FinalOutcome, Hold, PhaseName } from "./deployment.ts";
import type { LossJson } from "./loss.ts";
import type { RolloutPhase } from "./rollout.ts";

export type PlanAction = "create" | "update" | "remove" | "none";

/** One field that differs. A side is null if the field is not set there. */
export interface FieldChangeJson {
  /** The path in the Engine API's service spec, such as `TaskTemplate.ContainerSpec.Env.MODE`. */
  readonly Field: string;
  /** The key in a Compose file, such as `environment.MODE`. Absent in earlier releases. */
  readonly Key?: string;
  readonly Old: string | null;
  readonly New: string | null;
  /** True if the values are replaced by a placeholder. */
  readonly Hidden: boolean;
}

export interface PlannedTaskJson {
  readonly Action: "create" | "replace" | "remove";
  /** The ID of the existing task. It is null for a task that is created. */
  readonly ID: string | null;
  /** The name of the slot, such as `shop_web.1`. */
  readonly Name: string;
  /** The hostname of the existing task's node. */
  readonly Node: string | null;
  /** The hostname of the node that the scheduler would choose for the new task. */
  readonly NewNode: string | null;
}

export interface PlanWarningJson {
  readonly Kind: "image-moved" | "replicas" | "data" | "job" | "other";
  readonly Message: string;
  /** True if the warning says that the update would wait, pause or roll back. */
  readonly IsStalled?: true;
  /** True if it only describes how the service is always updated, so a deployment does not print it. */
  readonly IsRoutine?: true;
}

export interface ServicePlanJson {
  readonly Name: string;
  readonly Action: PlanAction;
  readonly Changes: readonly FieldChangeJson[];
  readonly Tasks: readonly PlannedTaskJson[];
  /** The number of new tasks that would fit on no node, by the scheduler's reason. */
  readonly Unschedulable: readonly { readonly Tasks: number; readonly Reason: string }[];
  readonly Warnings: readonly PlanWarningJson[];
}

export interface ObjectPlanJson {
  readonly Kind: "network" | "secret" | "config";
  readonly Name: string;
  readonly Action: PlanAction;
  /** The parts that an update changes. The content itself is never returned. */
  readonly Changes: readonly ("Labels" | "Data")[];
}

export interface PlanJson {
  /** The value for `IfUnchanged`. */
  readonly Token: string;
  /** The revision that a rollback would restore. It is absent from other plans. */
  readonly RollbackTo?: number;
  readonly HasChanges: boolean;
  /** The end date that the stack would have. It is null if the stack would lose it, and absent if it has none. */
  readonly ExpiresAt?: string | null;
  /** False if a new task would fit on no node. */
  readonly Fits: boolean;
  readonly Services: readonly ServicePlanJson[];
  readonly Objects: readonly ObjectPlanJson[];
  readonly Warnings: readonly string[];
  /** The warnings that are losses. Each is also among those of the plan or of its service. */
  readonly Losses?: readonly LossJson[];
}

export interface DeploymentJson {
  /** The stack's revision after the deployment, or null if none could be recorded. */
  readonly Revision: number | null;
  /** The revision that a rollback restored. */
  readonly RollbackTo: number | null;
  readonly Steps: readonly {
    readonly Kind: "service" | ObjectPlanJson["Kind"];
    readonly Name: string;
    readonly ID: string;
    readonly Action: PlanAction;
    /** True for a job that starts a new run although its settings are unchanged. */
    readonly RunsAgain?: true;
    /** True for an unchanged service whose release steps run, because they failed or its data lacks them. */
    readonly RepeatsSteps?: true;
    /** True for a removal that an atomic deployment makes once it has succeeded. */
    readonly IsDeferred?: true;
    /** The services that take over its data. It is removed before they start instead. */
    readonly Successors?: readonly string[];
  }[];
  readonly Warnings: readonly string[];
  /** The warnings that are losses. */
  readonly Losses?: readonly LossJson[];
  /** The tasks of the deployment are created after this time. Absent in earlier releases. */
  readonly StartedAt?: string;
  /** The end date of a stack that expires. */
  readonly ExpiresAt?: string;
  /** True if the leader drives the revision as an atomic deployment. */
  readonly IsAtomic?: true;
  /** True if the `Deployment` of that revision in the history says how the request ends. */
  readonly IsRecorded?: true;
  /** After a rollback, the snapshots that were taken before the deployments that it undoes. */
  readonly Snapshots?: readonly SnapshotJson[];
  /** After a rollback, the names of the services whose jobs or release steps it does not undo. */
  readonly KeptEffects?: readonly string[];
}

export interface SnapshotJson {
  readonly Volume: string;
  readonly ID: string;
  /** The revision before whose steps the snapshot was taken. */
  readonly Revision: number;
}

export interface RolloutJson {
  readonly Phase: RolloutPhase;
  /** True if the revision undoes the one before it. */
  readonly IsRestoration: boolean;
  /** The names of the services that the deployment changes. */
  readonly Services: readonly string[];
  /** The cause of a failure. It is empty otherwise. */
  readonly Message: string;
  /** The task whose output may explain the failure. */
  readonly Task: { readonly ID: string; readonly Service: string } | null;
  /** Why the stack did not return to its last good revision. It is empty otherwise. */
  readonly RestoreError: string;
  readonly Snapshots: readonly SnapshotJson[];
}

/** The stored state of a deployment. */
export interface DeploymentRecordJson {
  readonly Phases: readonly { readonly Name: PhaseName; readonly StartedAt: string }[];
  /** `Outcome` is empty until the deployment has ended, and if it has ended before the member. */
  readonly Members: readonly { readonly Name: string; readonly Outcome: FinalOutcome | "" }[];
  readonly Hold: Hold | null;
  readonly Failure: {
    readonly Message: string;
    /** It is empty if no service is to blame. */
    readonly Service: string;
    readonly Task: RolloutJson["Task"];
    /** An earlier release does not send it. */
    readonly Diagnosis?: DiagnosisJson;
  } | null;
  /** It never changes once it is set. */
  readonly Result: { readonly Outcome: FinalOutcome; readonly EndedAt: string } | null;
}

export interface PromotionJson {
  /** The names of the services whose canaries were promoted. */
  readonly Services: readonly string[];
  /** The revision whose deployment the promotion continues, if it has a record. */
  readonly Revision?: number;
}

export interface RevisionJson {
  readonly Revision: number;
  readonly CreatedAt: string;
  readonly User: string;
  /** The person or the pipeline that had logged in as the user. */
  readonly Identity?: IdentityJson;
  readonly Message: string;
  /** The Git commit of a stack's revision. A rollback has that of the revision that it restores. */
  readonly Commit?: CommitJson;
  readonly Outcome: string;
  /** The cause of the outcome, and the services by their own, such as `rolled back: web; deployed: db`. It can be empty. */
  readonly Details: string;
  /** True if this is the latest revision of a stack, and a service has other settings, apart from its scale. */
  readonly Edited: boolean;
  readonly RollbackTo: number | null;
  readonly Services: readonly { readonly Name: string; readonly Image: string }[];
  /** Set if a first start on a new volume has not finished. It says how to begin again. */
  readonly VolumeAdvice?: string;
  /** Set for an atomic deployment, and for the revision with which the leader has undone one. */
  readonly Rollout?: RolloutJson;
  /** Absent in the history of a service, and while a manager runs an earlier release. */
  readonly Deployment?: DeploymentRecordJson;
  /** True if no service that it changes is a job or has a release step, so that the phase `steps` only passes. */
  readonly HasNoSteps?: true;
  /** The rollback or the abort that has left this revision. */
  readonly UndoneBy?: number;
  /** True if only this summary is left, so that the revision cannot be restored. */
  readonly IsSummary?: true;
  /** True if the revision has given up its images, and cannot be restored. */
  readonly HasNoImages?: true;
  /** What to do about the latest revision of a stack, if it has left the stack between two versions. */
  readonly Advice?: string;
  /** The meaning of `Advice`. */
  readonly Diagnosis?: DiagnosisJson;
}

export interface StackFileJson {
  readonly File: string;
  readonly Source: "deployed" | "export";
  /** The revision that the file was deployed with. It is null for an export. */
  readonly Revision: number | null;
  /** True if the services have changed since the file was deployed. */
  readonly Drifted: boolean;
  /** The settings that an export cannot express. */
  readonly Warnings: readonly string[];
}

export interface RevisionDetailsJson {
  /** The earlier revision that `Changes` refers to. It is null for the first one. */
  readonly ComparedWith: number | null;
  /** The services that differ, without sensitive values. It is null if one side is not stored. */
  readonly Changes: readonly Pick<ServicePlanJson, "Name" | "Action" | "Changes">[] | null;
  /** The release steps and one-time jobs that began before the next revision, if their tasks still exist. */
  readonly Steps: readonly {
    readonly TaskID: string;
    /** Such as `shop_web step 1 of 2`. */
    readonly Name: string;
    readonly State: string;
  }[];
}
