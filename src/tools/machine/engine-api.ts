/**
 * The subset of a machine's Engine API that the provisioner uses. cli/machine-api.ts implements it
 * over HTTP.
 */

export interface EngineSummary {
  readonly version: string;
  /** The swarm status to display, or `-` if the node is not in a swarm. */
  readonly swarm: string;
}

/** A node as reported by a manager. */
export interface SwarmNode {
  readonly hostname: string;
  readonly address: string;
  /** `ready`, `down`, `unknown` or `disconnected`. */
  readonly state: string;
  /** `leader`, `reachable` or `unreachable`; null for a worker. */
  readonly manager: string | null;
  readonly version: string;
}

/**
 * `url` is the machine's API URL: unix://PATH or tcp://ADDRESS:PORT. Methods throw ShoalError with
 * the daemon's message.
 */
export interface EngineApi {
  /** Returns whether `GET /_ping` responds with 200 within `timeoutMs`. Never throws. */
  ping(url: string, timeoutMs: number): Promise<boolean>;
  summary(url: string): Promise<EngineSummary>;
  /** Creates a swarm with this node as its first manager. */
  initSwarm(
    url: string,
    advertiseAddress: string,
    options?: { readonly mesh: boolean },
  ): Promise<void>;
  joinTokens(url: string): Promise<{ readonly worker: string; readonly manager: string }>;
  joinSwarm(
    url: string,
    request: {
      readonly advertiseAddress: string;
      readonly remote: string;
      readonly token: string;
    },
  ): Promise<void>;
  /** Returns whether the node is in a swarm or is joining one. */
  inSwarm(url: string): Promise<boolean>;
  /** Lists all nodes of the swarm. `url` must be a manager's. */
  nodes(url: string): Promise<readonly SwarmNode[]>;
  /**
   * Returns the heartbeat period, from which managers derive how long a node may be unreachable.
   */
  heartbeatNs(url: string): Promise<number>;
  setHeartbeat(url: string, periodNs: number): Promise<void>;
  /** Loads an image archive from a file on this host. */
  loadImage(url: string, file: string): Promise<void>;
}
