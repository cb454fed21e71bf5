/** The contract of a machine driver; driver-suite.ts holds what every implementation must pass. */
import type { ChildProcess, StdioOptions } from "node:child_process";
import type { Fault, FaultKind } from "./faults/fault.ts";
import type { MachineRecord, MachineState } from "./record.ts";
import type { SshTarget } from "./remote/ssh-command.ts";

/** The abilities of a driver; a command that needs more is refused by name. */
export interface DriverFeatures {
  /** start, stop and kill. */
  readonly power: boolean;
  /** Programs run in the machine without a network or an sshd. */
  readonly exec: boolean;
  /** Needs root on this box. */
  readonly root: boolean;
  /** Its machines have a system of their own, which this box's Shoal is installed on. */
  readonly system: boolean;
  /** How long a machine that starts may do nothing while its API does not answer. */
  readonly readyMs: number;
  /** Processor time by which a start is seen to go on, and after which it has failed; null where it is not known, and readyMs is all. */
  readonly startWork: { readonly stepSeconds: number; readonly maxSeconds: number } | null;
  /** Its processor may be emulated: each question takes time from what the asker waits for. */
  readonly slow: boolean;
  /** Machines that are best started at the same time. */
  readonly startsAtOnce: number;
}

export interface SpawnOptions {
  /** As node:child_process has it; index 0 to 2. */
  readonly stdio: StdioOptions;
  /** Gives the program a terminal of its own, connected to the caller's. */
  readonly tty: boolean;
  /** Working directory in the machine; "/root" when absent. */
  readonly directory?: string;
}

/** Services of the calling program for drivers whose machines have a system of their own. */
export interface DriverParts {
  /** Shoal's Debian package. */
  readonly packageFile: () => Promise<string>;
  /** Told what takes long or what the user should know, one line each. */
  readonly say: (line: string) => void;
}

/** Makes and ends one kind of fault of a running machine. `heal` is fine when there is none. */
export interface FaultMaker {
  make(machine: MachineRecord, fault: Fault): Promise<void>;
  heal(machine: MachineRecord): Promise<void>;
}

/**
 * One kind of machine. Every method may be called again after it failed or was killed half way, and then does the rest:
 * the driver looks at what is there instead of trusting a record of what it did.
 */
export interface Driver {
  readonly name: string;
  readonly features: DriverFeatures;
  /** Faults of a machine itself that this driver can make; those of its network are made at its port. */
  readonly faults: Readonly<Partial<Record<FaultKind, FaultMaker>>>;
  /** Throws `invalid` or `failed-precondition` when this box cannot have such a machine. Changes nothing. */
  preCreateCheck(machine: MachineRecord): Promise<void>;
  /** Makes what lasts while the machine is stopped. */
  create(machine: MachineRecord): Promise<void>;
  /** Starts the machine and, in it, shoald; resolves when its first process runs. Nothing when it runs already. */
  start(machine: MachineRecord): Promise<void>;
  /** Ends shoald in order, then everything in the machine. Nothing when it is stopped. */
  stop(machine: MachineRecord): Promise<void>;
  /** Cuts the power: no peer sees a connection close. Does nothing if the machine is stopped. */
  kill(machine: MachineRecord): Promise<void>;
  /** Ends it and takes away all that it had but its record. Fine when part or all of it is gone. */
  remove(machine: MachineRecord): Promise<void>;
  /** Takes away what machines share; called when the last one has gone. */
  removeShared(): Promise<void>;
  state(machine: MachineRecord): Promise<MachineState>;
  /** The pid of shoald in a running machine, or of what this box sees instead of it; null when it does not run. */
  daemonPid(machine: MachineRecord): Promise<number | null>;
  /** Starts shoald again in a running machine, after it died for good. */
  startDaemon(machine: MachineRecord): Promise<void>;
  /** Puts this box's Shoal in place of the machine's and starts its daemon again; containers go on. */
  upgrade(machine: MachineRecord): Promise<void>;
  /** Gives the machine's API another certificate; absent where the API is a socket of this box. */
  renewCertificates?(machine: MachineRecord): Promise<void>;
  /** The machine's port on the switch of its storage path; null when its network is not ours. */
  port(machine: MachineRecord): string | null;
  /** How ssh reaches the machine; absent where its files are this box's. */
  ssh?(machine: MachineRecord): SshTarget;
  /** The machine's address on the machine network. */
  address(machine: MachineRecord): string;
  /** Where the machine's API answers, for a client on this box: unix://PATH or tcp://ADDRESS:PORT. */
  url(machine: MachineRecord): string;
  /** Processor time that a running machine has used since its start; 0 where it is not known. */
  workSeconds(machine: MachineRecord): Promise<number>;
  /** The last lines that the machine and its daemon wrote. */
  logTail(machine: MachineRecord): Promise<string>;
  /** Starts a program in the machine. The child's exit code is the program's. Throws `failed-precondition` when it is stopped. */
  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess;
}
