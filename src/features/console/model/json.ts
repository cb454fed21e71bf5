/** The responses of the routes behind `shoal service exec`, `forward` and `run`. */

export interface ReadyTaskJson {
  readonly ServiceID: string;
  readonly ServiceName: string;
  /** Null while the service has no ready task. */
  readonly Task: {
    readonly Name: string;
    readonly ContainerID: string;
    readonly Node: string;
    /** False on a node of an earlier release. */
    readonly CanForward: boolean;
  } | null;
  /** True if the service sleeps, or is about to. */
  readonly NeedsWake: boolean;
  /** Why no task is ready, or an empty string. */
  readonly Waiting: string;
}

export interface CreatedRunJson {
  readonly ID: string;
  readonly Name: string;
  /** True if the request has woken the service. */
  readonly Woke: boolean;
}

export interface RunJson {
  /** In the phase `created`, the container starts as soon as a client attaches to it. */
  readonly Phase: "pending" | "preparing" | "created" | "running" | "ended";
  readonly ContainerID: string;
  /** What the task waits for, or why it has ended if its command did not simply exit. */
  readonly Message: string;
  /** The exit code of the command, or null if it has none. */
  readonly ExitCode: number | null;
  /** True if the node could not start the container. */
  readonly StartFailed: boolean;
}
