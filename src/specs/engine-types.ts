/** The parts of the Engine API's JSON that the CLI uses. The daemon may omit any optional field. */
import type { DiagnosisJson } from "../model/diagnosis.ts";

export interface Version {
  readonly Index: number;
}
export interface PortConfig {
  readonly Protocol?: string;
  readonly TargetPort?: number;
  readonly PublishedPort?: number;
  readonly PublishMode?: string;
}
export interface Platform {
  readonly OS?: string;
  readonly Architecture?: string;
}
export interface UpdateConfigJson {
  Parallelism: number;
  Delay?: number;
  FailureAction?: string;
  Monitor?: number;
  MaxFailureRatio: number;
  Order?: string;
}
export interface MountJson {
  Type?: string;
  Source?: string;
  Target?: string;
  ReadOnly?: boolean;
  Consistency?: string;
  BindOptions?: {
    Propagation?: string;
    NonRecursive?: boolean;
    CreateMountpoint?: boolean;
    ReadOnlyNonRecursive?: boolean;
    ReadOnlyForceRecursive?: boolean;
  };
  ImageOptions?: { Subpath?: string };
  VolumeOptions?: {
    NoCopy?: boolean;
    Subpath?: string;
    Labels?: Record<string, string>;
    DriverConfig?: { Name?: string; Options?: Record<string, string> };
  };
  TmpfsOptions?: { SizeBytes?: number; Mode?: number };
}
/** Where a secret or a config appears in a container. */
export interface FileTargetJson {
  readonly Name: string;
  readonly UID: string;
  readonly GID: string;
  readonly Mode: number;
}
export interface DiscreteResourceJson {
  readonly DiscreteResourceSpec?: { readonly Kind?: string; readonly Value?: number };
}
export interface ContainerSpecJson {
  Image?: string;
  Labels?: Record<string, string>;
  Command?: string[];
  Args?: string[];
  Hostname?: string;
  Env?: string[];
  Dir?: string;
  User?: string;
  Groups?: string[];
  Privileges?: unknown;
  Init?: boolean;
  StopSignal?: string;
  TTY?: boolean;
  OpenStdin?: boolean;
  ReadOnly?: boolean;
  Mounts?: MountJson[];
  StopGracePeriod?: number;
  Healthcheck?: {
    Test?: string[];
    Interval?: number;
    Timeout?: number;
    Retries?: number;
    StartPeriod?: number;
    StartInterval?: number;
  };
  Hosts?: string[];
  DNSConfig?: { Nameservers?: string[]; Search?: string[]; Options?: string[] };
  Secrets?: { SecretID: string; SecretName: string; File?: object }[];
  Configs?: { ConfigID: string; ConfigName: string; File?: object; Runtime?: object }[];
  Isolation?: string;
  Sysctls?: Record<string, string>;
  CapabilityAdd?: string[];
  CapabilityDrop?: string[];
  Ulimits?: { Name: string; Hard: number; Soft: number }[];
  OomScoreAdj?: number;
}
export interface PlacementJson {
  Constraints?: string[];
  Preferences?: { Spread?: { SpreadDescriptor?: string } }[];
  MaxReplicas?: number;
  Platforms?: Platform[];
}
export interface TaskTemplateJson {
  ContainerSpec?: ContainerSpecJson;
  Resources?: {
    Limits?: { NanoCPUs?: number; MemoryBytes?: number; Pids?: number };
    SwapBytes?: number;
    MemorySwappiness?: number;
    Reservations?: {
      NanoCPUs?: number;
      MemoryBytes?: number;
      GenericResources?: DiscreteResourceJson[];
    };
  };
  RestartPolicy?: { Condition?: string; Delay?: number; MaxAttempts?: number; Window?: number };
  Placement?: PlacementJson;
  Networks?: { Target?: string; Aliases?: string[]; DriverOpts?: Record<string, string> }[];
  LogDriver?: { Name?: string; Options?: Record<string, string> };
  ForceUpdate: number;
  Runtime?: string;
}
export interface ServiceModeJson {
  Replicated?: { Replicas?: number };
  Global?: Record<string, never>;
  ReplicatedJob?: { MaxConcurrent?: number; TotalCompletions?: number };
  GlobalJob?: Record<string, never>;
}
export interface ServiceSpecJson {
  Name?: string;
  Labels: Record<string, string> | null;
  TaskTemplate: TaskTemplateJson;
  /**
   * The deprecated location of the task's networks. It applies only if the task template has none.
   */
  Networks?: TaskTemplateJson["Networks"];
  Mode: ServiceModeJson;
  UpdateConfig?: UpdateConfigJson;
  RollbackConfig?: UpdateConfigJson;
  EndpointSpec?: { Mode?: string; Ports?: PortConfig[] };
}
export interface ServiceJson {
  readonly ID: string;
  readonly Version: Version;
  readonly CreatedAt?: string;
  readonly UpdatedAt?: string;
  readonly Spec: ServiceSpecJson;
  readonly PreviousSpec?: ServiceSpecJson;
  readonly Endpoint?: { readonly Ports?: readonly PortConfig[] | null };
  readonly UpdateStatus?: {
    readonly State?: string;
    readonly StartedAt?: string;
    readonly CompletedAt?: string;
    readonly Message?: string;
    /** Shoal sets it while an update waits: `held`, `paused-by-user`, `waiting` or `queued`. */
    readonly Reason?: string;
  } | null;
  readonly JobStatus?: { readonly JobIteration: { readonly Index?: number } };
  /** A Shoal extension for services that can sleep. */
  readonly SleepStatus?: {
    readonly State: "awake" | "closing" | "asleep";
    readonly Since?: string;
  };
  readonly ServiceStatus?: {
    readonly RunningTasks: number;
    readonly DesiredTasks: number;
    readonly CompletedTasks?: number;
  } | null;
}
export interface TaskJson {
  readonly ID: string;
  readonly Name?: string;
  readonly Version?: Version;
  readonly CreatedAt?: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly JobIteration?: { readonly Index?: number };
  /** Shoal sets it for a release step, and for a task of `shoal service run`. */
  readonly OneOff?: { readonly Kind: string; readonly Step?: number; readonly Steps?: number };
  readonly Spec: TaskTemplateJson;
  readonly DesiredState: string;
  readonly Status: {
    readonly State: string;
    readonly Timestamp: string;
    readonly Message?: string;
    readonly Err?: string;
    /** Shoal sets it if the task fails its readiness check. */
    readonly IsUnready?: boolean;
    /** Shoal sets it if a task has started without a part of its version. */
    readonly Warning?: string;
    readonly ContainerStatus?: {
      readonly ContainerID?: string;
      readonly PID?: number;
      readonly ExitCode?: number;
    };
    readonly PortStatus?: { readonly Ports?: readonly PortConfig[] | null };
  };
}
export interface NodeSpecJson {
  Name?: string;
  Labels: Record<string, string> | null;
  Role: string;
  Availability: string;
}
export interface NodeJson {
  readonly ID: string;
  readonly Version: Version;
  readonly CreatedAt: string;
  readonly Spec: NodeSpecJson;
  readonly Description?: {
    readonly Hostname?: string;
    readonly Platform?: Platform;
    readonly Resources?: {
      readonly NanoCPUs?: number;
      readonly MemoryBytes?: number;
      readonly GenericResources?: readonly {
        readonly NamedResourceSpec?: { readonly Kind?: string; readonly Value?: string };
      }[];
    };
    readonly Engine?: {
      readonly EngineVersion?: string;
      /** An extension of Shoal. */
      readonly FeatureLevel?: number;
      readonly Labels?: Readonly<Record<string, string>>;
      readonly Plugins?: readonly { readonly Type: string; readonly Name: string }[] | null;
    };
    readonly TLSInfo?: {
      readonly TrustRoot?: string;
      readonly CertIssuerSubject?: string;
      readonly CertIssuerPublicKey?: string;
    };
  };
  readonly Status: {
    readonly State: string;
    readonly Addr?: string;
    readonly Message?: string;
    /** An extension of Shoal. */
    readonly RebootRequired?: boolean;
    /** An extension of Shoal. Only distant nodes have it. The values are in nanoseconds. */
    readonly Distance?: {
      readonly RoundTrip: number;
      readonly Variation: number;
      readonly ExtraTimeout: number;
    };
    readonly Conditions?: readonly { readonly Kind: string; readonly Effect: string }[];
  };
  readonly ManagerStatus?: {
    readonly Leader?: boolean;
    readonly Reachability?: string;
    readonly Addr?: string;
  } | null;
}
export interface ClusterSpecJson {
  Name?: string;
  Labels?: Record<string, string> | null;
  Orchestration: { TaskHistoryRetentionLimit?: number };
  Raft: {
    SnapshotInterval?: number;
    KeepOldSnapshots?: number;
    LogEntriesForSlowFollowers?: number;
    ElectionTick: number;
    HeartbeatTick: number;
  };
  Dispatcher: { HeartbeatPeriod?: number };
  CAConfig: { NodeCertExpiry?: number; [more: string]: unknown };
  TaskDefaults: Record<string, unknown>;
  EncryptionConfig: { AutoLockManagers: boolean };
}
export interface SwarmJson {
  readonly ID: string;
  readonly Version: Version;
  readonly Spec: ClusterSpecJson;
  readonly TLSInfo?: { readonly TrustRoot?: string };
  readonly RootRotationInProgress?: boolean;
  readonly JoinTokens: { readonly Worker: string; readonly Manager: string };
}
/** One check of `network doctor`. */
export interface NetworkCheckJson {
  readonly Node: string;
  readonly Peer: string | null;
  readonly Check: string;
  /** The problem that was found, or null if the check passed. */
  readonly Problem: string | null;
  readonly Advice: string | null;
}
export interface NetworkJson {
  readonly Name: string;
  readonly Id: string;
  readonly Created: string;
  readonly Scope: string;
  readonly Driver: string;
  readonly EnableIPv4?: boolean;
  readonly EnableIPv6?: boolean;
  readonly Internal?: boolean;
  readonly Labels?: Readonly<Record<string, string>> | null;
}
export interface ImageSummaryJson {
  readonly Id: string;
  readonly RepoTags?: readonly string[] | null;
  readonly RepoDigests?: readonly string[] | null;
  readonly Created: number;
  readonly Size: number;
  readonly Containers?: number;
}
export interface ContainerSummaryJson {
  readonly Id: string;
  readonly Names: readonly string[];
  readonly Image: string;
  readonly ImageID?: string;
  readonly Command: string;
  readonly Created: number;
  readonly Status: string;
  readonly State: string;
  readonly Ports?:
    | readonly {
        readonly IP?: string;
        readonly PrivatePort: number;
        readonly PublicPort?: number;
        readonly Type: string;
      }[]
    | null;
  readonly Labels?: Readonly<Record<string, string>> | null;
  readonly SizeRw?: number;
  readonly SizeRootFs?: number;
  readonly Mounts?: readonly { readonly Name?: string; readonly Source?: string }[] | null;
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, unknown>> | null };
}
export interface SwarmInfoJson {
  /** The number of images of services that lack their second copy. Absent if there is none. */
  readonly UncopiedImages?: number;
  readonly NodeID?: string;
  readonly NodeAddr?: string;
  readonly LocalNodeState?: string;
  readonly ControlAvailable?: boolean;
  readonly Error?: string;
  readonly RemoteManagers?: readonly { readonly NodeID: string; readonly Addr: string }[] | null;
  readonly Nodes?: number;
  readonly Managers?: number;
  readonly Cluster?: {
    readonly ID: string;
    readonly Spec: ClusterSpecJson;
    readonly DefaultAddrPool?: readonly string[] | null;
    readonly SubnetSize?: number;
    readonly DataPathPort?: number;
    readonly RootRotationInProgress?: boolean;
  };
}
export interface InfoJson {
  readonly ID?: string;
  readonly Name?: string;
  readonly Swarm?: SwarmInfoJson;
  readonly [more: string]: unknown;
}
export interface RecoveryJson {
  readonly LastIndex: number;
  readonly ChangedAt: string;
  readonly HasLeader: boolean;
  readonly Nodes: number;
  readonly Services: number;
  readonly Networks: number;
  readonly Secrets: number;
  readonly Configs: number;
  /** Absent in earlier releases. `Service` is null for a managed volume. */
  readonly AwaitedVolumes?: readonly {
    readonly Name: string;
    readonly Node: string;
    readonly Service: string | null;
  }[];
  readonly OtherManagers: readonly {
    readonly NodeID: string;
    readonly Hostname: string;
    readonly Addr: string;
    /** Whether the manager is reachable. */
    readonly Answers: boolean;
  }[];
}
export interface PlacementPreviewJson {
  readonly Nodes: readonly { readonly Name: string; readonly Tasks: number }[];
  readonly Waiting: readonly { readonly Tasks: number; readonly Reason: string }[];
  /** Absent if there are none. */
  readonly Warnings?: readonly string[];
}
export interface RebalanceJson {
  readonly Moves: readonly {
    readonly TaskID: string;
    readonly TaskName: string;
    readonly From: string;
    readonly To: string;
    readonly Reason: string;
  }[];
  /** The number of tasks that are already being moved. */
  readonly Moving: number;
  /** Whether a user has requested a rebalance that has not finished. */
  readonly Asked: boolean;
}
export interface ServiceHealthJson {
  readonly State: string;
  readonly Severity: "ok" | "notice" | "problem";
  readonly Summary: string;
  readonly Error: string;
  readonly Advice: string;
  /** An earlier release does not send it. */
  readonly Diagnosis?: DiagnosisJson;
  readonly Warning?: string;
  readonly Deployment?: {
    readonly Stack: string;
    readonly Revision: number;
    readonly Outcome: string;
    readonly FailedService: string;
  };
  readonly Running: number;
  readonly Wanted: number;
}
export interface ExplanationJson {
  readonly TaskID: string;
  readonly TaskName: string;
  readonly State: string;
  readonly DesiredState: string;
  readonly NodeID: string | null;
  readonly NodeName: string | null;
  readonly Reason: string;
  readonly Since: string | null;
  readonly Nodes?:
    | readonly {
        readonly NodeID: string;
        readonly NodeName: string;
        readonly Fits: boolean;
        readonly Filter: string | null;
        readonly Reason: string;
      }[]
    | null;
}
