import { expect, test } from "vitest";
import { HostSupplies } from "./host-supplies.ts";

const mounts = {
  v1: "30 20 0:26 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory",
  v2: "30 20 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw",
};
const v1Usage = { limit_in_bytes: 500, usage_in_bytes: 400, "memsw.usage_in_bytes": 450 };

test.each([
  ["v2", 0, {}, 0],
  ["v2", 1, { "swap.max": "max", "swap.current": 100 }, 1_024],
  ["v2", 1, { "swap.max": 300, "swap.current": 100 }, 200],
  ["v2", 1, { "swap.max": 0, "swap.current": 100 }, 0],
  ["v1", 1, { limit_in_bytes: 500 }, 1_024],
  ["v1", 1, { ...v1Usage, "memsw.limit_in_bytes": "9223372036854771712" }, 1_024],
  ["v1", 1, { ...v1Usage, "memsw.limit_in_bytes": 800 }, 250],
  ["v1", 1, { ...v1Usage, "memsw.limit_in_bytes": 500 }, 0],
] as const)(
  "cgroup %s with %d kB of swap space and %j leaves %d bytes",
  (version, free, values, expected) => {
    const directory = `/sys/fs/cgroup${version === "v1" ? "/memory" : ""}/shoal`;
    const files = new Map([
      ["/proc/self/mountinfo", mounts[version]],
      ["/proc/meminfo", `SwapTotal: 9 kB\nSwapFree:      ${free} kB\n`],
      ...Object.entries(values).map(
        ([name, value]) => [`${directory}/memory.${name}`, `${value}\n`] as const,
      ),
    ]);
    const supplies = new HostSupplies("/shoal", (path) => files.get(path) ?? "");
    expect(supplies.freeSwapBytes()).toBe(expected);
  },
);
