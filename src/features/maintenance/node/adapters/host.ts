/** Reads the host's boot ID and its need for a reboot, and runs its reboot command. */
import { existsSync, readFileSync, readlinkSync } from "node:fs";
import { execute, toolEnvironment } from "../../../../io/programs/execute.ts";
import { type Clock, monotonic } from "../../../../lib/clock.ts";
import type { RebootableHost } from "../rebooter.ts";

export interface RebootSettings {
  /** A shell command that replaces `systemctl reboot`. */
  readonly command: string | null;
  /** The file whose existence means that a reboot is required. */
  readonly requiredFile: string | null;
}

/** What shows whether the daemon owns its host. */
export interface HostFacts {
  readonly hasSystemd: boolean;
  readonly isContainer: boolean;
  readonly sharesNetworkWithInit: boolean;
  /** The content of /proc/self/cgroup. */
  readonly cgroups: string;
}

/**
 * @limit Upgrades and reboots: Run time of the reboot command, in milliseconds. The reboot then
 * fails.
 */
const commandMsMax = 120_000;
const dnfIntervalMs = 3_600_000;
const dnfPath = "/usr/bin/dnf";

export function openHost({ command, requiredFile }: RebootSettings, clock: Clock): RebootableHost {
  const isRequiredByDnf =
    requiredFile === null && existsSync(dnfPath) ? pollDnf(clock) : () => false;
  return {
    bootId: readBootId(),
    problem: command === null ? findRebootProblem(readHostFacts()) : null,
    isRebootRequired: () => existsSync(requiredFile ?? "/run/reboot-required") || isRequiredByDnf(),
    async reboot() {
      const line = command ?? "systemctl reboot";
      const { exitCode, problem } = await execute("sh", ["-c", line], { timeoutMs: commandMsMax });
      // The shutdown may end the command with a signal.
      if (problem === null || (exitCode ?? 0) > 128) return null;
      return `the reboot command failed: ${problem}`;
    },
  };
}

/** A node in namespaces or in a container would reboot a host that it shares with others. */
export function findRebootProblem(facts: HostFacts): string | null {
  const isService = /\/shoal\.service(\/.*)?$/m.test(facts.cgroups);
  const cause = facts.isContainer
    ? "it runs in a container"
    : facts.hasSystemd && isService && facts.sharesNetworkWithInit
      ? null
      : "its daemon is not the systemd service of its host";
  return cause && `${cause}, and it has no reboot-command setting`;
}

/** The start time of PID 1 distinguishes the boots of a node that shares its kernel. */
function readBootId(): string {
  const stat = readOptional(() => readFileSync("/proc/1/stat", "utf8"));
  const startTicks = stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19] ?? "0";
  return `${readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim()}/${startTicks}`;
}

function readHostFacts(): HostFacts {
  const readNetwork = (pid: string) => readOptional(() => readlinkSync(`/proc/${pid}/ns/net`));
  return {
    hasSystemd: existsSync("/run/systemd/system"),
    isContainer: ["/run/systemd/container", "/run/.containerenv", "/.dockerenv"].some(existsSync),
    sharesNetworkWithInit: readNetwork("1") === readNetwork("self"),
    cgroups: readOptional(() => readFileSync("/proc/self/cgroup", "utf8")),
  };
}

function readOptional(read: () => string): string {
  try {
    return read();
  } catch (error) {
    if (["ENOENT", "EACCES"].includes((error as NodeJS.ErrnoException).code ?? "")) return "";
    throw error;
  }
}

/** Returns the last result of dnf, which takes seconds and therefore runs in the background. */
function pollDnf(wallClock: Clock): () => boolean {
  const clock = monotonic(wallClock);
  let isRequired = false;
  let checkedAt = Number.NEGATIVE_INFINITY;
  return () => {
    if (clock.now() - checkedAt < dnfIntervalMs) return isRequired;
    checkedAt = clock.now();
    const args = ["--cacheonly", "--disablerepo=*", "needs-restarting", "--reboothint"];
    const options = { timeoutMs: commandMsMax, env: { ...toolEnvironment(), LC_ALL: "C" } };
    void execute(dnfPath, args, options).then(({ exitCode, stdout }) => {
      // dnf also exits with 1 if it lacks the plugin.
      isRequired = exitCode === 1 && stdout.includes("Reboot is required");
    });
    return isRequired;
  };
}
