/** The machine-level faults of the netns driver. */
import { failure } from "../../../lib/errors.ts";
import type { Driver } from "../driver.ts";
import { setClockOffset } from "../faults/clock.ts";
import { endDeadMount, startDeadMount } from "../faults/dead-mount.ts";
import { endFailingSyncs, failSyncs } from "../faults/failing-sync.ts";
import {
  fillDiskScript,
  fillInodesScript,
  freeDiskScript,
  freeInodesScript,
} from "../faults/full-disk.ts";
import { endMemoryPressure, startMemoryPressure } from "../faults/memory-pressure.ts";
import { runOrThrow } from "../process.ts";
import type { MachineRecord } from "../record.ts";
import { freezeCgroup, isFrozen, limitProcesses, limitWrites } from "./cgroups.ts";

/** What the faults need to know about a machine. */
export interface FaultTarget {
  cgroup(machine: MachineRecord): string;
  /** Returns the path of a file in the machine's directory. */
  file(machine: MachineRecord, name: string): string;
  /** Returns the host PID of the machine's PID 1, or null if the machine is stopped. */
  initPid(machine: MachineRecord): number | null;
  daemonPid(machine: MachineRecord): Promise<number | null>;
}

export function netnsFaults(target: FaultTarget): Driver["faults"] {
  const { cgroup, file } = target;
  /**
   * Runs a script in the data root. It stays outside the machine's cgroups, so that it also works
   * while the machine is frozen or has no free process ID.
   */
  const runOnDisk = async (machine: MachineRecord, action: string, script: string) => {
    const pid = target.initPid(machine);
    if (pid === null) return "";
    return await runOrThrow(`machine ${machine.name}: ${action}`, [
      ...["nsenter", "--target", String(pid), "--mount", "--pid", "--"],
      ...["env", `--chdir=${file(machine, "data")}`, "sh", "-c", script],
    ]);
  };
  const throttleDisk = async (machine: MachineRecord, blockMs: number | null) => {
    const script = "stat -f -c %S . && mountpoint --fs-devno .";
    const [blockBytes, device] = (await runOnDisk(machine, "finding its disk", script)).split("\n");
    if (!device) return;
    const rate = blockMs === null ? null : Math.floor((Number(blockBytes) * 1_000) / blockMs);
    limitWrites(cgroup(machine), device, rate);
  };
  const mountTarget = (machine: MachineRecord) => ({
    initPid: target.initPid(machine),
    cgroup: cgroup(machine),
    directory: file(machine, ""),
  });
  return {
    freeze: {
      inject: async (machine) => freezeCgroup(cgroup(machine), true),
      heal: async (machine) => {
        if (isFrozen(cgroup(machine))) freezeCgroup(cgroup(machine), false);
      },
    },
    "full-disk": {
      check: requireDisk,
      inject: async (machine) => {
        await runOnDisk(machine, "filling its disk", fillDiskScript);
      },
      heal: async (machine) => {
        await runOnDisk(machine, "freeing its disk", freeDiskScript);
      },
    },
    "no-inodes": {
      check: requireDisk,
      inject: async (machine) => {
        await runOnDisk(machine, "using up its inodes", fillInodesScript);
      },
      heal: async (machine) => {
        await runOnDisk(machine, "freeing its inodes", freeInodesScript);
      },
    },
    "read-only-disk": {
      check: requireDisk,
      // This is what ext4 does after an I/O error. Only a new mount ends it.
      inject: async (machine) => {
        const script = 'findmnt -O abort "$PWD" || { sync -f . && mount -o remount,abort "$PWD"; }';
        await runOnDisk(machine, "making its disk read-only", script);
      },
      heal: async () => {},
      endsWithRestart: true,
    },
    "slow-disk": {
      check: requireDisk,
      inject: async (machine, fault) => await throttleDisk(machine, fault.delayMs),
      heal: async (machine) => await throttleDisk(machine, null),
    },
    "failing-sync": {
      inject: async (machine) =>
        await failSyncs(file(machine, "failing-sync.pid"), await target.daemonPid(machine)),
      heal: async (machine) => await endFailingSyncs(file(machine, "failing-sync.pid")),
    },
    "no-pids": {
      // A limit at the current use would leave a free ID whenever a process exits.
      inject: async (machine) => limitProcesses(cgroup(machine), 1),
      heal: async (machine) => limitProcesses(cgroup(machine), null),
    },
    "memory-pressure": {
      check: (machine) => requireOption(machine, !!machine.size, "memory limit", "--memory SIZE"),
      inject: async (machine) => await startMemoryPressure(cgroup(machine)),
      heal: async (machine) => await endMemoryPressure(cgroup(machine)),
    },
    "dead-mount": {
      inject: async (machine, fault) => await startDeadMount(mountTarget(machine), fault.path),
      heal: async (machine, fault) => await endDeadMount(mountTarget(machine), fault.path),
    },
    clock: {
      check: (machine) => requireOption(machine, !!machine.fakeClock, "clock", "--fake-clock"),
      inject: async (machine, fault) => await shiftClock(machine, fault.seconds),
      heal: async (machine) => await shiftClock(machine, 0),
      persists: true,
    },
  };

  async function shiftClock(machine: MachineRecord, seconds: number): Promise<void> {
    await setClockOffset(file(machine, "clock"), seconds, target.initPid(machine) !== null);
  }
}

function requireDisk(machine: MachineRecord): void {
  requireOption(machine, !!machine.diskMb, "disk", "--disk SIZE");
}

function requireOption(machine: MachineRecord, isSet: boolean, what: string, flag: string): void {
  if (isSet) return;
  throw failure(
    "failed-precondition",
    `machine ${machine.name} has no ${what} of its own: create it with ${flag}`,
  );
}
