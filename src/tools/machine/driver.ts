/**
 * The interface of a machine driver. Every implementation must pass the tests in driver-suite.ts.
 */
import type { ChildProcess, StdioOptions } from "node:child_process";
import type { Fault, FaultKind } from "./faults/fault.ts";
import type { MachineRecord, MachineState } from "./record.ts";
import type { SshTarget } from "./remote/ssh-command.ts";

/**
 * The capabilities of a driver. A command that needs a missing capability fails with an error that
 * names it.
 */
export interface DriverFeatures {
  /** Whether the driver supports start, stop and kill. */
  readonly power: boolean;
  /** Whether the driver can run commands in a machine without a network or sshd. */
  readonly exec: boolean;
  /** Whether the driver needs root on this host. */
  readonly root: boolean;
  /**
   * Whether machines have their own operating system, on which this host's build of Shoal is
   * installed.
   */
  readonly system: boolean;
  /** How long a starting machine may make no progress before its API responds. */
  readonly readyMs: number;
  /**
   * CPU time thresholds for a starting machine: using `stepSeconds` counts as progress, and the
   * start fails after `maxSeconds`. Null if CPU time is unavailable, in which case only `readyMs`
   * applies.
   */
  readonly startWork: { readonly stepSeconds: number; readonly maxSeconds: number } | null;
  /**
   * Whether the CPU may be emulated. Such machines are polled less often, because each request
   * slows them down.
   */
  readonly slow: boolean;
  /** The number of machines to start concurrently. */
  readonly concurrentStarts: number;
}

export interface SpawnOptions {
  /** The stdio configuration for descriptors 0 to 2, as in node:child_process. */
  readonly stdio: StdioOptions;
  /** Whether to allocate a terminal for the process and connect it to the caller's terminal. */
  readonly tty: boolean;
  /** The working directory in the machine. The default is "/root". */
  readonly directory?: string;
}

/**
 * The dependencies that the CLI provides to drivers whose machines have their own operating system.
 */
export interface DriverDependencies {
  /** Returns the path of Shoal's Debian package. */
  readonly packageFile: () => Promise<string>;
  /** Receives one-line messages about slow steps and other notices for the user. */
  readonly say: (line: string) => void;
}

/**
 * Injects and heals one kind of fault in a running machine. `heal` does nothing if there is no
 * fault.
 */
export interface FaultInjector<F extends Fault = Fault> {
  /** Throws `failed-precondition` if this machine cannot have the fault. Has no side effects. */
  check?(machine: MachineRecord): void;
  inject(machine: MachineRecord, fault: F): Promise<void>;
  heal(machine: MachineRecord, fault: F): Promise<void>;
  /** Whether the fault lasts while the machine is stopped, and can be injected then. */
  readonly persists?: boolean;
  /** Whether only a restart of the machine ends the fault. */
  readonly endsWithRestart?: boolean;
}

/**
 * Manages one kind of machine. Every method is idempotent: after a failure or an interruption,
 * calling it again completes the work. A driver inspects the actual state instead of relying on a
 * record of its earlier actions.
 */
export interface Driver {
  readonly name: string;
  readonly features: DriverFeatures;
  /**
   * The machine-level faults that this driver can inject. Network faults are injected at the
   * machine's switch port.
   */
  readonly faults: { readonly [K in FaultKind]?: FaultInjector<Fault & { kind: K }> };
  /**
   * Throws `invalid` or `failed-precondition` if this host cannot run the machine. Has no side
   * effects.
   */
  preCreateCheck(machine: MachineRecord): Promise<void>;
  /** Creates the resources that persist while the machine is stopped. */
  create(machine: MachineRecord): Promise<void>;
  /**
   * Starts the machine and its shoald, and resolves when its first process is running. Does nothing
   * if it is already running.
   */
  start(machine: MachineRecord): Promise<void>;
  /**
   * Stops shoald gracefully, then everything else in the machine. Does nothing if the machine is
   * stopped.
   */
  stop(machine: MachineRecord): Promise<void>;
  /**
   * Simulates a power loss, so that no peer sees a connection close. Does nothing if the machine is
   * stopped.
   */
  kill(machine: MachineRecord): Promise<void>;
  /**
   * Stops the machine and removes all of its resources except its record. Missing resources are
   * ignored.
   */
  remove(machine: MachineRecord): Promise<void>;
  /** Removes the resources that machines share. Called after the last machine has been removed. */
  removeShared(): Promise<void>;
  state(machine: MachineRecord): Promise<MachineState>;
  /**
   * Returns the PID of the machine's shoald, or of the host process that represents it. Returns
   * null if it is not running.
   */
  daemonPid(machine: MachineRecord): Promise<number | null>;
  /**
   * Restarts shoald in a running machine after it has exited and was not restarted automatically.
   */
  startDaemon(machine: MachineRecord): Promise<void>;
  /**
   * Installs this host's build of Shoal in the machine and restarts its daemon. Containers keep
   * running.
   */
  upgrade(machine: MachineRecord): Promise<void>;
  /** Issues a new certificate for the machine's API. Absent if the API is a local Unix socket. */
  renewCertificates?(machine: MachineRecord): Promise<void>;
  /**
   * Returns the machine's port on the switch of its storage path, or null if Shoal does not manage
   * its network.
   */
  port(machine: MachineRecord): string | null;
  /**
   * Sets whether a running machine may send many segments to the switch as one large packet. The
   * fault `mtu` needs this.
   */
  setSegmentationOffload?(machine: MachineRecord, isEnabled: boolean): Promise<void>;
  /** Returns the SSH target of the machine. Absent if the machine shares this host's filesystem. */
  ssh?(machine: MachineRecord): SshTarget;
  /** The address at which this host reaches the machine. */
  address(machine: MachineRecord): string;
  /**
   * Returns the URL of the machine's API for a client on this host: unix://PATH or
   * tcp://ADDRESS:PORT.
   */
  url(machine: MachineRecord): string;
  /**
   * Returns the CPU time that a running machine has used since it started, or 0 if it is unknown.
   */
  cpuSeconds(machine: MachineRecord): Promise<number>;
  /** Returns the last log lines of the machine and its daemon. */
  logTail(machine: MachineRecord): Promise<string>;
  /**
   * Runs a command in the machine. The child exits with the command's exit code. Throws
   * `failed-precondition` if the machine is stopped.
   */
  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess;
}
