/** Manages the shared address with `ip` and the `arping` of iputils. */
import {
  listHostAddresses,
  runIp,
  sharedAddressMetric,
} from "../../../../../io/host/shared-address.ts";
import { execute, toolEnvironment } from "../../../../../io/programs/execute.ts";
import { failure } from "../../../../../lib/errors.ts";
import type { Lan } from "../lan.ts";
import { addressLifetimeMs, arpingTimeoutMs } from "../limits.ts";

export const hostLan: Lan = {
  listAddresses: listHostAddresses,
  async renew(ip, device) {
    // The kernel chooses a source address from the subnet of the next hop, which a /32 never contains.
    await runIp(
      ...["address", "replace", `${ip}/32`, "dev", device, "noprefixroute"],
      ...["metric", String(sharedAddressMetric)],
      ...["valid_lft", String(addressLifetimeMs / 1_000), "preferred_lft", "0"],
    );
  },
  async remove(ip) {
    for (const address of await listHostAddresses()) {
      if (address.ip !== ip || !address.isShared) continue;
      await runIp("address", "delete", `${ip}/32`, "dev", address.device);
    }
  },
  async probe(ip, device, count) {
    const output = await runArping(["-D", "-c", String(count), "-I", device, ip]);
    const mac = /reply from \S+ \[([0-9a-f:]+)\]/i.exec(output)?.[1]?.toLowerCase();
    if (mac === undefined) return null;
    // Another interface of this host on the same LAN answers for all of the host's addresses.
    return (await runIp("-brief", "link", "show")).includes(` ${mac} `) ? null : mac;
  },
  async announce(ip, device) {
    await runArping(["-U", "-c", "1", "-I", device, ip]);
  },
};

/** The exit code depends on the responses and on the release, so the summary shows that it has run. */
async function runArping(args: readonly string[]): Promise<string> {
  const options = { timeoutMs: arpingTimeoutMs, env: toolEnvironment() };
  const { exitCode, stdout, problem } = await execute("arping", args, options);
  if (/^Sent [1-9]\d* probes/m.test(stdout)) return stdout;
  // The package arping has another program of this name. That of iputils reports errors with 2.
  const advice = exitCode === 2 ? "" : "; install the package iputils-arping or iputils";
  const reason = problem?.split("\n", 1)[0] ?? "it sent nothing";
  throw failure("unavailable", `\`arping ${args.join(" ")}\` failed: ${reason}${advice}`);
}
