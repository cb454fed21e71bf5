/**
 * Runs a command in its own namespaces. When the command or the runner ends in any way, the kernel
 * removes the processes, mounts and network namespaces that the command has made.
 */
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { type CommandOptions, type Outcome, runCommand } from "./command.ts";

export interface SandboxOptions extends CommandOptions {
  /** Without the host's network, the command has only a loopback interface of its own. */
  readonly usesHostNetwork: boolean;
}

const scratchParent = "/var/tmp";
const cgroupRoot = "/sys/fs/cgroup";
/** All swarms of the host share this parent. */
const machinesCgroup = "shoal-machines";

/**
 * The shell stays, as PID 1, to reap orphans. Its first argument is the directory that replaces
 * /var/tmp, or "". PIDs begin at a random number, because tests use them in the names of cgroups.
 * All of /run is private: a mount on /run/netns would vanish when the host removes that directory.
 */
const initScript = `set -e
[ -z "$1" ] || mount --bind "$1" ${scratchParent}
shift
resolver=$(realpath -m /etc/resolv.conf) servers=$(cat /etc/resolv.conf 2>/dev/null || true)
mount -t tmpfs -o mode=755 run /run
mkdir -m 1777 /run/lock
case $resolver in /run/*) mkdir -p "$(dirname "$resolver")"; echo "$servers" >"$resolver" ;; esac
echo $((RANDOM % 30000 + 1000)) 2>/dev/null >/proc/sys/kernel/ns_last_pid || true
ip link set lo up
"$@"
exit`;

/** Without the privilege to make namespaces, a command cannot leave any behind either. */
export async function canIsolate(): Promise<boolean> {
  const probe = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "ip", "link"];
  return (await runCommand(probe, { log: "/dev/null" })).hasSucceeded;
}

export async function runInSandbox(
  words: readonly string[],
  { usesHostNetwork, ...options }: SandboxOptions,
): Promise<Outcome> {
  const needed = [".", process.execPath, "node_modules/vitest", options.log ?? "."];
  const wouldHide = needed.some((path) => resolveLinks(path).startsWith(`${scratchParent}/`));
  const scratch = wouldHide ? "" : fs.mkdtempSync(join(scratchParent, "shoal-job-"));
  if (scratch !== "") fs.chmodSync(scratch, 0o1777);
  let cgroups: readonly string[] = [];
  const outcome = await runCommand(
    [
      ...["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--pid", "--fork"],
      ...["--kill-child", "--mount-proc", ...(usesHostNetwork ? [] : ["--net"])],
      ...["bash", "-c", initScript, "sandbox", scratch, ...words],
    ],
    {
      ...options,
      kill(pid) {
        const pids = listDescendants(pid);
        cgroups = [...new Set(pids.flatMap(listCgroups))];
        // `unshare` exits once its child, and with it every process of the namespace, has ended.
        killIfAlive(pids[0] ?? pid);
        for (const cgroup of cgroups) thaw(cgroup);
      },
    },
  );
  for (const cgroup of cgroups) removeCgroups(cgroup);
  if (scratch !== "") await runCommand(["rm", "-rf", "--one-file-system", scratch]);
  return outcome;
}

function resolveLinks(path: string): string {
  return fs.existsSync(path) ? fs.realpathSync(path) : path;
}

/** Returns the result of a call on a process or cgroup, or `fallback` if that is gone or in use. */
function unlessGone<T>(call: () => T, fallback: T): T {
  try {
    return call();
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (["ENOENT", "ESRCH", "ENODEV", "EBUSY"].includes(code)) return fallback;
    throw error;
  }
}

const read = (path: string) => unlessGone(() => fs.readFileSync(path, "utf8"), "");
const killIfAlive = (pid: number) => unlessGone(() => process.kill(pid, "SIGKILL"), true);

/** Lists each process before its children. */
function listDescendants(pid: number): readonly number[] {
  return unlessGone(() => fs.readdirSync(`/proc/${pid}/task`), [])
    .flatMap((thread) => read(`/proc/${pid}/task/${thread}/children`).match(/\d+/g) ?? [])
    .flatMap((child) => [Number(child), ...listDescendants(Number(child))]);
}

/** Returns the directories of those cgroups of a process that a test has made. */
function listCgroups(pid: number): readonly string[] {
  const inherited = new Set(read("/proc/self/cgroup").split("\n"));
  const hierarchies = [cgroupRoot, ...fs.readdirSync(cgroupRoot).map((n) => join(cgroupRoot, n))];
  return read(`/proc/${pid}/cgroup`)
    .split("\n")
    .filter((line) => !inherited.has(line))
    .flatMap((line) => /:(\/shoal-.*)$/.exec(line)?.[1] ?? [])
    .flatMap((path) => hierarchies.map((hierarchy) => join(hierarchy, path)))
    .filter((directory) => fs.existsSync(join(directory, "cgroup.procs")));
}

/** Returns a cgroup and its ancestors below the root of the hierarchy. */
function listAncestry(cgroup: string): readonly string[] {
  return cgroup.includes("/shoal-") ? [cgroup, ...listAncestry(dirname(cgroup))] : [];
}

/** With cgroup v1, a frozen process does not even obey SIGKILL. */
function thaw(cgroup: string): void {
  for (const file of listAncestry(cgroup).map((one) => join(one, "freezer.state"))) {
    if (read(file).startsWith("FR")) unlessGone(() => fs.writeFileSync(file, "THAWED"), undefined);
  }
}

/** Removes the cgroups of the node or swarm that `cgroup` belongs to. The kernel keeps those in use. */
function removeCgroups(cgroup: string): void {
  const ancestry = listAncestry(cgroup);
  const own = ancestry.findLast((one) => !one.endsWith(`/${machinesCgroup}`));
  for (const one of [...(own === undefined ? [] : listTree(own)), ...ancestry]) {
    unlessGone(() => fs.rmdirSync(one), undefined);
  }
}

/** Lists each directory after its children. */
function listTree(directory: string): readonly string[] {
  const entries = unlessGone(() => fs.readdirSync(directory, { withFileTypes: true }), []);
  const children = entries.filter((entry) => entry.isDirectory());
  return [...children.flatMap(({ name }) => listTree(join(directory, name))), directory];
}
