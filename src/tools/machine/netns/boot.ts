/**
 * Boots a netns machine: it joins its cgroups, enters its namespaces, sets up its mounts, and then
 * runs PID 1.
 *
 * The order matters. A process must be in the machine's cgroup before it enters the namespaces.
 * /sys must not be remounted, because that would hide the cgroup mounts below it. PID 1 reads its
 * host PID from the host's /proc before it mounts its own.
 */
import { readFileSync } from "node:fs";

const sighup = 1;
const sigterm = 15;
/**
 * The clock tick rate of /proc (USER_HZ), which is the same on every Linux platform that Node
 * supports.
 */
const ticksPerSecond = 100;

/**
 * Writes the shell's PID to every file before `--`, then executes the remaining arguments. Usage:
 * FILE… -- PROGRAM ARG….
 */
export const joinCgroupsScript = `while [ "$1" != "--" ]; do echo $$ > "$1" || exit 125; shift; done; shift; exec "$@"`;

/**
 * Runs as PID 1 of a machine, and then executes the init program. Its arguments are the name,
 * identity file, run directory, data directory, disk (or ""), and PROGRAM ARG…. It writes the
 * identity file last. If it fails earlier, its processes can still be found through its cgroup.
 *
 * The new mount namespace inherits copies of the mounts under /run/netns. The script unmounts them,
 * because they would keep those network namespaces alive. /run and /dev/shm are private to the
 * machine. /run/shoal is bound to the machine's state directory, which is on a real filesystem and
 * can hold overlay upper directories. The machine's disk, if any, is mounted only in this
 * namespace, so it is unmounted when the machine stops.
 */
export const bootScript = `set -e
name=$1 identity=$2 run=$3 data=$4 disk=$5; shift 5
read -r stat < /proc/self/stat
read -r boot < /proc/sys/kernel/random/boot_id
for pinned in /run/netns/*; do umount -l "$pinned" 2>/dev/null || true; done
mount -t proc -o nosuid,nodev,noexec proc /proc
hostname "$name"
mount -t tmpfs -o mode=755,nosuid,nodev tmpfs /run
mkdir -p /run/shoal /run/netns /run/lock
mount --bind "$run" /run/shoal
if [ -n "$disk" ]; then mount -o loop "$disk" "$data"; fi
if [ -d /dev/shm ]; then mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs /dev/shm; fi
printf '%s\\n%s\\n' "$boot" "$stat" > "$identity.new"
mv "$identity.new" "$identity"
exec "$@"
`;

/** The identity of PID 1, which distinguishes it from any process that reuses its PID. */
export interface InitIdentity {
  readonly bootId: string;
  readonly pid: number;
  /** The start time in clock ticks since the host booted (field 22 of proc_pid_stat(5)). */
  readonly startTicks: string;
}

/** Parses the identity file that bootScript writes. Returns null if it is incomplete. */
export function parseIdentity(text: string): InitIdentity | null {
  const [bootId = "", stat = "", end] = text.split("\n");
  const parsed = parseStat(stat);
  if (end === undefined || bootId === "" || parsed === null) return null;
  return { bootId, pid: parsed.pid, startTicks: parsed.startTicks };
}

/**
 * Returns whether the process is still running: the boot ID and start time match, and it is not a
 * zombie.
 */
export function isAlive(identity: InitIdentity): boolean {
  try {
    const bootId = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
    const stat = parseStat(readFileSync(`/proc/${identity.pid}/stat`, "utf8"));
    return (
      bootId === identity.bootId &&
      stat !== null &&
      stat.startTicks === identity.startTicks &&
      stat.state !== "Z" &&
      stat.state !== "X"
    );
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (code === "ENOENT" || code === "ESRCH") return false;
    throw error;
  }
}

/**
 * Returns whether the process handles SIGTERM, either with a handler or by blocking it for a
 * signalfd (proc_pid_status(5)).
 */
export function handlesSigterm(identity: InitIdentity): boolean {
  if (!isAlive(identity)) return false;
  const status = readFileSync(`/proc/${identity.pid}/status`, "utf8");
  const hasSignal = (name: string, signal: number): boolean => {
    const mask = new RegExp(`^${name}:\\s*([0-9a-f]+)$`, "m").exec(status)?.[1] ?? "0";
    return (BigInt(`0x${mask}`) & (1n << BigInt(signal - 1))) !== 0n;
  };
  // A process that also blocks SIGHUP is blocking all signals briefly while it starts a thread or a
  // child.
  return (
    hasSignal("SigCgt", sigterm) || (hasSignal("SigBlk", sigterm) && !hasSignal("SigBlk", sighup))
  );
}

/** Returns the user and system CPU time of a running process. */
export function processCpuSeconds({ pid }: Pick<InitIdentity, "pid">): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const [user, system] = stat
    .slice(stat.lastIndexOf(")") + 2)
    .split(" ")
    .slice(11, 13);
  return (Number(user) + Number(system)) / ticksPerSecond;
}

function parseStat(
  line: string,
): { readonly pid: number; readonly state: string; readonly startTicks: string } | null {
  // The command name is in parentheses and may contain any character, so split the fields after the
  // last parenthesis.
  const match = /^(\d+) \(.*\) (.+)$/s.exec(line.trim());
  const fields = match?.[2]?.split(" ") ?? [];
  const state = fields[0];
  const startTicks = fields[19];
  if (match === null || state === undefined || startTicks === undefined) return null;
  return { pid: Number(match[1]), state, startTicks };
}
