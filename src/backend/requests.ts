/** The attributes of an API request that access rules evaluate: its caller and its operation. */

/** The origin of a request, as established by the listener that accepted it. */
export type Caller =
  /** A process with permission to open the daemon's Unix socket. */
  | { readonly kind: "unix-socket" }
  /** A TCP client. `commonName` comes from its verified certificate, and is null without TLS. */
  | { readonly kind: "tcp"; readonly address: string; readonly commonName: string | null }
  /** A manager of this swarm, which forwards requests for task containers. */
  | { readonly kind: "manager"; readonly nodeId: string }
  /** A browser that is signed in to the dashboard. */
  | { readonly kind: "dashboard"; readonly signInId: string; readonly address: string };

export type Resource =
  | "system"
  | "event"
  | "swarm"
  | "join-token"
  | "dashboard"
  | "node"
  | "service"
  | "task"
  | "stack"
  | "secret"
  | "config"
  | "network"
  | "volume"
  | "container"
  | "exec"
  | "image"
  | "registry"
  | "build"
  | "plugin";

export type Action =
  | "ping"
  | "list"
  | "inspect"
  | "logs"
  | "stats"
  | "watch"
  /** Predicts the effect of a change without making it. */
  | "simulate"
  | "diagnose"
  | "create"
  | "update"
  | "delete"
  | "prune"
  /** Starts, stops, signals or pauses a container, or cancels a build. */
  | "control"
  | "rebalance"
  | "attach"
  | "exec"
  /** Reads files from a container or an image. */
  | "export"
  /** Writes files to a container, or loads an image. */
  | "import"
  /** Looks up the digest of an image reference. */
  | "resolve"
  | "login"
  /** Changes the node's swarm membership, or handles the swarm's keys. */
  | "administer";

export interface Operation {
  readonly action: Action;
  readonly resource: Resource;
}
