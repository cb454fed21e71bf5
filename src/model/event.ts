/** An event, as reported by `docker events`. */
export interface EngineEvent {
  readonly type:
    | "config"
    | "container"
    | "daemon"
    | "image"
    | "network"
    | "node"
    | "secret"
    | "service"
    | "task"
    | "volume";
  readonly action: string;
  readonly actorId: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly scope: "local" | "swarm";
  /** Unix time in nanoseconds. */
  readonly timeNs: bigint;
}
