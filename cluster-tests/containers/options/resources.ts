/**
 * Test cases for restart policies, and for resource limits as they appear in the container's
 * cgroup.
 */
import { under } from "../../../conformance/request-fields/fields.ts";
import { cgroup, type Row, row, type Subject } from "./row.ts";

const mebibyte = 2 ** 20;
const quota = cgroup("cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us", "cpu.max");

/**
 * Makes the main process exit with code 1 until the restart policy gives up, and returns the number
 * of restarts.
 */
async function countRestarts({ sh, inspect }: Subject): Promise<string> {
  await sh("touch /fail");
  await inspect("State.Status", (status) => status === '"exited"');
  return await inspect("RestartCount");
}

/** Test cases for the `HostConfig` fields that both create and update apply. */
export const changeableRows: readonly Row[] = [
  // cgroup v2 converts shares to a weight, whose default is 100.
  row({ CpuShares: 512 }, cgroup("cpu/cpu.shares", "cpu.weight"), /^(512|\d\d)$/),
  row({ CpuPeriod: 50_000, CpuQuota: 20_000 }, quota, /^20000\s50000$/),
  row({ NanoCpus: 5e8 }, quota, /^50000\s100000$/),
  row({ CpuRealtimePeriod: 500_000 }, cgroup("cpu/cpu.rt_period_us"), /^500000$/, {
    needs: "real-time scheduling",
  }),
  row({ CpuRealtimeRuntime: 1_000 }, cgroup("cpu/cpu.rt_runtime_us"), /^1000$/, {
    needs: "real-time scheduling",
  }),
  row({ CpusetCpus: "0" }, "grep Cpus_allowed_list /proc/self/status", /\t0$/, {
    needs: "two CPUs",
  }),
  row({ CpusetMems: "0" }, "grep Mems_allowed_list /proc/self/status", /\t0$/, {
    needs: "two memory nodes",
  }),
  row(
    { Memory: 64 * mebibyte },
    cgroup("memory/memory.limit_in_bytes", "memory.max"),
    /^67108864$/,
  ),
  row(
    { MemorySwap: 96 * mebibyte },
    cgroup("memory/memory.memsw.limit_in_bytes", "memory.swap.max"),
    /^(100663296|33554432)$/,
    { with: { "HostConfig.Memory": 64 * mebibyte } },
  ),
  row(
    { MemoryReservation: 32 * mebibyte },
    cgroup("memory/memory.soft_limit_in_bytes", "memory.low"),
    /^33554432$/,
    { needs: "memory soft limits" },
  ),
  row({ PidsLimit: 32 }, cgroup("pids/pids.max", "pids.max"), /^32$/),
  row({ BlkioWeight: 300 }, cgroup("blkio/blkio.bfq.weight", "io.bfq.weight"), /\b300\b/, {
    needs: "block I/O weights",
  }),
  row(under("RestartPolicy.", { Name: "on-failure", MaximumRetryCount: 2 }), countRestarts, /^2$/, {
    with: { Cmd: ["sh", "-c", "until [ -e /fail ]; do sleep 0.05; done; exit 1"] },
    noControl: true,
  }),
];

const throttle = (name: string, v1: string, v2: string) =>
  row(
    under(`BlkioDevice${name}[].`, { Path: "/dev/loop0", Rate: 4096 }),
    cgroup(`blkio/blkio.throttle.${v1}_device`, "io.max"),
    new RegExp(`^7:0 (.*${v2}=)?4096`),
    { needs: "a loop device" },
  );

/** Test cases for the `HostConfig` fields that only create applies. */
export const fixedRows: readonly Row[] = [
  row({ MemorySwappiness: 7 }, cgroup("memory/memory.swappiness"), /^7$/, { needs: "cgroup v1" }),
  row({ OomKillDisable: true }, cgroup("memory/memory.oom_control"), /oom_kill_disable 1/, {
    needs: "cgroup v1",
  }),
  row(
    under("BlkioWeightDevice[].", { Path: "/dev/loop0", Weight: 300 }),
    cgroup("blkio/blkio.bfq.weight_device", "io.bfq.weight"),
    /7:0 300/,
    { needs: "block I/O weights" },
  ),
  throttle("ReadBps", "read_bps", "rbps"),
  throttle("WriteBps", "write_bps", "wbps"),
  throttle("ReadIOps", "read_iops", "riops"),
  throttle("WriteIOps", "write_iops", "wiops"),
  row(
    under("Ulimits[].", { Name: "nofile", Soft: 70, Hard: 80 }),
    "ulimit -Sn; ulimit -Hn",
    /^70\n80$/,
  ),
  row({ OomScoreAdj: 123 }, "cat /proc/self/oom_score_adj", /^123$/),
  row({ ShmSize: 8 * mebibyte }, "grep /dev/shm /proc/mounts", /size=8192k/),
  row(
    { StorageOpt: { size: "1m" } },
    async ({ sh, inspect }) => {
      await sh("(sleep 0.1; head -c 4000000 /dev/zero >/big) >/dev/null 2>&1 &");
      await inspect("State.Status", (status) => status === '"exited"');
      return await inspect("State.Error");
    },
    /exceeds its limit of 1 MiB/,
    { noControl: true },
  ),
];
