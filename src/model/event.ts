/** An event, as reported by `docker events`. */
export interface EngineEvent {
  readonly type:
    | "config"
    | "container"
    | "daemon"
    | "image"
    | "network"
    | "node"
    | "plugin"
    | "secret"
    | "service"
    | "task"
    | "volume";
  readonly action: string;
  readonly actorId: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly scope: "local" | "swarm";
  /** The labels of a swarm object, which decide which users see the event. Clients do not get them. */
  readonly ownerLabels?: Readonly<Record<string, string>>;
  /** Unix time in nanoseconds. */
  readonly timeNs: bigint;
}
