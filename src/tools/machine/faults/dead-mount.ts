/** Mounts a FUSE file system that never responds, like an NFS mount whose server is gone. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { run, runOrThrow } from "../process.ts";
import { startHelper, stopHelper } from "./helper.ts";

export interface MountTarget {
  /** The host PID of the machine's PID 1, or null if the machine is stopped. */
  readonly initPid: number | null;
  readonly cgroup: string;
  /** The machine's directory. */
  readonly directory: string;
}

/**
 * Usage: PATH STATE-FILE SOURCE. The state file gets the resolved path, and a second line if the
 * directory was created. The process then holds the FUSE device open without reading from it.
 */
const script = `set -e
path=$(realpath -- "$1")
case "$2" in "\${path%/}"/*) echo "it contains the machine's own files" >&2; exit 1;; esac
case "$path" in /usr|/usr/bin|/usr/lib|/etc|/dev|/proc|/sys|/run)
  echo "the machine cannot run without it" >&2; exit 1;;
esac
echo "$path" > "$2"
if [ ! -d "$path" ]; then mkdir -- "$path"; echo created >> "$2"; fi
exec 7<> /dev/fuse
mount -n -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0,allow_other "$3" "$path"
echo ready
exec sleep infinity`;

/** Does nothing if the fault is already active on `path`. */
export async function startDeadMount(target: MountTarget, path: string): Promise<void> {
  const name = mountName(path);
  if (await isMounted(target, name)) return;
  if (!existsSync("/dev/fuse")) {
    throw failure("failed-precondition", "fault dead-mount needs /dev/fuse; load the fuse module");
  }
  await startHelper(`mounting ${path}`, `${target.cgroup}/${name}`, [
    ...["nsenter", "--target", String(target.initPid), "--mount", "--"],
    ...["sh", "-c", script, "sh", path, join(target.directory, name), name],
  ]);
}

/** Unmounts `path` and makes the calls that wait for it fail. Does nothing if it is not mounted. */
export async function endDeadMount(target: MountTarget, path: string): Promise<void> {
  const name = mountName(path);
  const file = join(target.directory, name);
  const [resolved = "", created] = existsSync(file)
    ? (await readFile(file, "utf8")).split("\n")
    : [];
  const nsenter = ["nsenter", "--target", String(target.initPid), "--mount", "--pid", "--"];
  // Unmount first, so that a call that is repeated finds the original directory.
  if (await isMounted(target, name)) {
    const umount = [...nsenter, "umount", "-n", "-i", "-c", "-l", resolved];
    await runOrThrow(`unmounting ${path}`, umount);
  }
  await stopHelper(`${target.cgroup}/${name}`);
  if (created === "created" && target.initPid !== null) {
    // This fails, and keeps the directory, if something has been stored in it since.
    await run([...nsenter, "rmdir", resolved]);
  }
  await rm(file, { force: true });
}

/** Returns the name of the mount's source, cgroup and state file. */
function mountName(path: string): string {
  return `dead-mount-${createHash("sha256").update(path).digest("hex").slice(0, 12)}`;
}

async function isMounted({ initPid }: MountTarget, name: string): Promise<boolean> {
  if (initPid === null) return false;
  return (await readFile(`/proc/${initPid}/mountinfo`, "utf8")).includes(` - fuse ${name} `);
}
