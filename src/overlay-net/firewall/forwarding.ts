/** Reads and enables IP forwarding in the daemon's network namespace. */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { pollKernelFile } from "../../io/host/kernel-files.ts";

export type Family = "IPv4" | "IPv6";

const directories = { IPv4: "/proc/sys/net/ipv4/conf", IPv6: "/proc/sys/net/ipv6/conf" };
const forwardingPaths = {
  IPv4: "/proc/sys/net/ipv4/ip_forward",
  IPv6: "/proc/sys/net/ipv6/conf/all/forwarding",
};

/**
 * Returns whether forwarding is enabled, or null if the kernel does not support the address family.
 */
export function isForwarding(family: Family): boolean | null {
  const value = pollKernelFile(forwardingPaths[family]);
  return value === "" ? null : value.trim() !== "0";
}

/**
 * Returns the paths of the per-interface setting `name` whose current value is `value`. Interfaces
 * that disappear during the scan are skipped.
 */
async function findSettingsWithValue(
  family: Family,
  name: string,
  value: string,
): Promise<string[]> {
  const paths: string[] = [];
  for (const device of await readdir(directories[family])) {
    const path = `${directories[family]}/${device}/${name}`;
    if ((await readFile(path, "utf8").catch(() => "")).trim() === value) paths.push(path);
  }
  return paths;
}

/**
 * Returns true if IPv4 forwarding is enabled on individual interfaces. Call it while the global
 * setting is off.
 */
export async function forwardsSelectively(family: Family): Promise<boolean> {
  return family === "IPv4" && (await findSettingsWithValue(family, "forwarding", "1")).length > 0;
}

export async function enableForwarding(family: Family): Promise<void> {
  if (family === "IPv6") {
    // With accept_ra=1, the kernel ignores router advertisements once forwarding is on, and the
    // host would lose its default route.
    for (const path of await findSettingsWithValue(family, "accept_ra", "1")) {
      await writeFile(path, "2").catch((error: NodeJS.ErrnoException) => {
        if (error.code !== "ENOENT") throw error;
      });
    }
  }
  await writeFile(forwardingPaths[family], "1");
}
