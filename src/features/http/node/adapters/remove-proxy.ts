/** Removes a node's proxy while no daemon runs: its shared address, ports, container and keys. */
import type { Clock } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import type { ProxyConnection } from "../../../../overlay-net/node/proxy-networks.ts";
import type { ProxySettings } from "../../../../wire/http.ts";
import type { NativeCore } from "../../../../wire/native-core.ts";
import { hostLan } from "../address/adapters/host-lan.ts";
import { stopTimeoutMs } from "../limits.ts";
import { removeProxyContainer } from "./proxy-container.ts";
import type { ProxyFiles } from "./proxy-files.ts";

export async function removeProxy(options: {
  readonly id: string;
  readonly native: NativeCore;
  readonly files: ProxyFiles;
  readonly clock: Clock;
}): Promise<void> {
  const { native, files } = options;
  const records = await files.load();
  await removeProxyContainer(options, stopTimeoutMs);
  const address = (records.get("settings") as ProxySettings | undefined)?.address;
  if (address) await hostLan.remove(address.ip);
  await closePorts(native, records.get("run") as ProxyConnection | undefined);
  await files.removeConfig();
  await files.save(new Map());
}

/** Closes only the ports that lead to the proxy, because another container may have the same number. */
async function closePorts(native: NativeCore, run: ProxyConnection | undefined): Promise<void> {
  if (run === undefined) return;
  const own = new Set(run.attachments.flatMap(({ address, ipv6 }) => [address, ipv6?.address]));
  const ops = (await native.call("network-dump", {})).ports
    .filter(({ targets }) => targets.length > 0 && targets.every(({ address }) => own.has(address)))
    .map(({ targets: _targets, keepsClient: _keepsClient, ...port }) => ({
      op: "port-remove" as const,
      ...port,
    }));
  const problem = (await native.call("network", { ops })).failures.find(Boolean);
  if (problem) throw failure("internal", `closing the ports of the HTTP proxy: ${problem.message}`);
}
