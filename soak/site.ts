/** The swarm that the operator works on. It consists of real nodes or of simulated ones. */
import type { GitHubTokens } from "../src/features/login/testing/github-tokens.ts";
import type { NodeProvider } from "../src/features/login/testing/node-provider.ts";
import type { Inbox } from "./inbox.ts";
import type { JournalEntry } from "./journal.ts";

export interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
  /** The warnings before the command's first write, if the call has asked for them. */
  readonly preamble?: string;
}

export interface Call {
  /** `root` uses the node's Unix socket, and any other user its certificate. */
  readonly user: string;
  readonly node: string;
  /** The command line, which begins with `shoal` or `docker`. */
  readonly words: readonly string[];
  readonly input?: string | undefined;
  /** The working directory. */
  readonly directory?: string | undefined;
  /** Variables that replace those of the user. */
  readonly env?: Readonly<Record<string, string>> | undefined;
  readonly timeoutMs: number;
  /** To learn the order of the lines, real nodes then return the whole output as both `out` and `err`. */
  readonly wantsPreamble?: boolean | undefined;
}

/** The exit code of a command that was killed at its time limit. */
export const timedOutCode = 137;

/** The words after `shoal machine fault NODE`, or `kill` for a power cut. */
export type Fault = string;

export type Role = "manager" | "worker";

/** The files that the application keeps in its volume. */
export type DataFile = "rows" | "writers";

/** A request to the HTTP proxy of a node. */
export interface Visit {
  readonly host: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** If true, the request is a POST by HTTP/2. */
  readonly isPost?: boolean;
  /** If true, the request uses HTTP instead of HTTPS. */
  readonly isPlain?: boolean;
  readonly port?: number;
  /** If true, the request shares its connection with earlier and later ones. */
  readonly keepsAlive?: boolean;
  /** The certificate with which the site's certificate is verified. */
  readonly authority?: string | null;
}

export interface Page {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
  /** The serial number of the site's certificate, or null without TLS. */
  readonly serial: string | null;
}

/** What a PostgreSQL server says about a row that it has committed. The times are its own. */
export interface Acknowledgement {
  /** Identifies the data, which keeps it when it moves or gets another server. */
  readonly database: string;
  readonly startedAt: number;
  readonly writtenAt: number;
}

export interface Table {
  readonly database: string;
  readonly rows: readonly string[];
}

export interface LoginProviders {
  readonly github: GitHubTokens;
  /** It redirects to `https://swarm.test`. */
  readonly people: NodeProvider;
  /** The address of each node. */
  readonly addresses: ReadonlyMap<string, string>;
}

export interface HostIds {
  /** The processes of containers, with their user and group IDs and those that they could take. */
  readonly processes: readonly {
    readonly containerId: string;
    readonly ids: readonly number[];
    readonly ranges: readonly { readonly first: number; readonly size: number }[];
  }[];
  /** The files in volumes that belong neither to root nor, in a project folder, to the user 1000. */
  readonly foreignFiles: readonly string[];
}

export interface Site {
  /** Simulated nodes have no containers or certificates. */
  readonly isSimulated: boolean;
  /** False if the nodes have no image stores, and can run every image. */
  readonly hasImages: boolean;
  /** True if the programs are those of an earlier commit, which lack some commands. */
  readonly isEarlierBuild: boolean;
  readonly managers: readonly string[];
  readonly workers: readonly string[];
  /** It is set if the swarm uses the mesh. The clients reach this worker like any other node. */
  readonly workerBehindNat?: string | undefined;
  readonly faults: readonly Fault[];
  /** What the receivers of alerts have got. Each has a path below `receiverUrl`. */
  readonly inbox: Inbox;
  readonly receiverUrl: string;
  /** What the application's processes have reported, in the order of arrival. */
  readonly journal: readonly JournalEntry[];
  now(): number;
  sleep(durationMs: number): Promise<void>;
  run(call: Call): Promise<Outcome>;
  /** Reads from a node's API with full access. */
  get<T>(node: string, path: string): Promise<T>;
  /** Loads images of the application on a node, or on the first manager, unless it has them. */
  loadImages(names: readonly string[], node?: string): Promise<void>;
  /** Starts an empty server that is in no swarm, adds it to the list of `role`, and returns its name. */
  addServer(role: Role): Promise<string>;
  /** Runs a command on a server that was added, as on a host with Shoal's package. */
  runOnServer(node: string, line: string, timeoutMs: number): Promise<Outcome>;
  /** Provides the images, and returns the secret of a new backup repository. */
  prepare(): Promise<string>;
  /** Gives a user a new certificate. Returns false if the manager refuses. */
  signIn(user: string, node: string): Promise<boolean>;
  /** Starts the OpenID Connect providers, unless they run. Only real nodes can reach them. */
  openProviders(): Promise<LoginProviders>;
  /** Returns the path of a file with this content, for a stack file to name. */
  provideFile(content: string): string;
  /** Writes files by their paths to a new folder of this name, and returns its path. */
  provideFolder(name: string, files: Readonly<Record<string, string>>): Promise<string>;
  /** Sends an HTTP request to a published port. Rejects unless it succeeds. */
  request(node: string, port: number, path: string, timeoutMs?: number): Promise<string>;
  /** Writes to the PostgreSQL server behind a published port. Rejects unless it commits. */
  insertRow(node: string, port: number, row: string): Promise<Acknowledgement>;
  readTable(node: string, port: number): Promise<Table>;
  /** Rejects if no response arrives. */
  visit(node: string, visit: Visit): Promise<Page>;
  /** Makes all later visits use new connections. */
  forgetConnections(): void;
  /** Returns true if a task can connect to port 80 of another task. */
  connects(source: PlacedTask, target: PlacedTask): Promise<boolean>;
  /** Returns the names of a node's volumes. */
  listVolumes(node: string): Promise<readonly string[]>;
  /** Reads a volume as a user would, from a container on its node. */
  readVolume(node: string, volume: string, file: DataFile): Promise<Outcome>;
  /** Deletes a volume's directory behind the daemon's back. */
  destroyVolume(node: string, volume: string): Promise<void>;
  /** Simulated nodes have no processes or owners. */
  readHostIds?(node: string): Promise<HostIds>;
  killTask(task: PlacedTask): Promise<void>;
  killProxy(node: string): Promise<void>;
  restartDaemon(node: string): Promise<void>;
  /** Creates or removes the file with which the operating system asks for a reboot. */
  setRebootRequired(node: string, isRequired: boolean): Promise<void>;
  /** Returns the nodes that have run their reboot command, which only leaves a mark. */
  listRebootOrders(): Promise<readonly string[]>;
  /** Shuts a node down as its init system would, and starts it again. */
  reboot(node: string): Promise<void>;
  /** With `other`, the fault applies to the link between the two nodes. */
  inject(node: string, fault: Fault, other?: string): Promise<void>;
  heal(node: string, fault: Fault): Promise<void>;
  /** Describes what the nodes hold beyond an empty swarm. */
  findLeftovers(): Promise<readonly string[]>;
}

export interface PlacedTask {
  readonly id: string;
  readonly node: string;
  readonly containerId: string;
  /** The task's address on the network that the stacks share. */
  readonly address: string;
}
