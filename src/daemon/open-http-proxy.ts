/** Creates the HTTP proxy of this node, and takes over the one that an earlier daemon started. */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { hostFacts } from "../engine/adapters/host/facts.ts";
import { accessLogPath } from "../features/http/model/proxy.ts";
import { Haproxy } from "../features/http/node/adapters/haproxy.ts";
import {
  findProgram,
  hostHasIpv6,
  innerSocketDirectory,
  ProxyContainer,
} from "../features/http/node/adapters/proxy-container.ts";
import { ProxyFiles } from "../features/http/node/adapters/proxy-files.ts";
import { hostLan } from "../features/http/node/address/adapters/host-lan.ts";
import { SharedAddress } from "../features/http/node/address/shared-address.ts";
import {
  bytesPerConnection,
  connectionsMax,
  isolationPingMs,
  threadsMax,
} from "../features/http/node/limits.ts";
import { HttpProxy } from "../features/http/node/proxy.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { HttpProxyStatus } from "../model/node.ts";
import { pingBytes } from "../overlay-net/node/network-check.ts";
import type { ProxyNetworks } from "../overlay-net/node/proxy-networks.ts";
import type { NativeCore } from "../wire/native-core.ts";
import { HostSupplies } from "./conditions/host-supplies.ts";
import type { Config } from "./config/config.ts";

/** The descriptors that HAProxy needs besides those of its connections. */
const reservedDescriptors = 256;
/** One each for the client and the task, and two for the hop inside the proxy. */
const descriptorsPerConnection = 4;
const alertSearchBytes = 16_384;

export interface NodeProxy {
  readonly proxy: HttpProxy;
  readonly files: ProxyFiles;
  readonly address: SharedAddress;
}

/** Returns what the node's description says about its proxy. It is undefined unless this is an entry node. */
export function describeProxy({ proxy, address }: NodeProxy): HttpProxyStatus | undefined {
  return proxy.status && { ...proxy.status, ...(address.status && { address: address.status }) };
}

/** Returns the warnings for `docker info`. */
export function listProxyWarnings({ proxy, address }: NodeProxy): readonly string[] {
  const problems = [
    ["HTTP proxy of this node", proxy.status?.problem],
    [`shared HTTP address ${address.status?.ip}`, address.status?.problem],
  ];
  return problems.flatMap(([subject, problem]) =>
    problem ? `WARNING: The ${subject} has a problem: ${problem}.` : [],
  );
}

/** Resolves when the host has neither the proxy nor the shared address. */
export async function shutDownProxy({ proxy, address }: NodeProxy): Promise<void> {
  await proxy.shutDown();
  await address.update();
}

export function getProxyContainerId(engineId: string): string {
  return createHash("sha256").update(`http-proxy/${engineId}`).digest("hex");
}

export async function openHttpProxy(options: {
  readonly config: Config;
  readonly engineId: string;
  readonly memoryBytes: number;
  readonly native: NativeCore;
  readonly networks: ProxyNetworks;
  readonly baseLayer: string;
  readonly clock: Clock;
  readonly log: Log;
}): Promise<NodeProxy> {
  const { config, native, clock } = options;
  const id = getProxyContainerId(options.engineId);
  const files = new ProxyFiles(config.execRoot);
  const { directories } = files;
  const logPath = join(config.dataRoot, accessLogPath);
  const { cgroupParent } = config;
  const supplies = new HostSupplies(cgroupParent);
  const connections = Math.min(
    connectionsMax,
    options.memoryBytes / bytesPerConnection,
    ((await hostFacts.openFilesMax()) - reservedDescriptors) / descriptorsPerConnection,
  );
  const proxy = new HttpProxy({
    ...options,
    id,
    files,
    container: new ProxyContainer({
      ...options,
      id,
      host: hostFacts,
      directories,
      logPath,
      cgroupParent,
    }),
    haproxy: new Haproxy({
      directory: directories.config,
      socketDirectory: directories.sockets,
      innerSocketDirectory,
      countFreeProcessIds: () => supplies.processIds()?.free ?? Number.POSITIVE_INFINITY,
      clock,
    }),
    findProgram,
    readAlert: () => readAlert(logPath).catch(() => ""),
    hasIpv6: hostHasIpv6,
    async ping(addresses) {
      const targets = addresses.map((address) => ({ address, bytes: pingBytes }));
      const probe = { sandbox: null, targets, timeoutMs: isolationPingMs };
      return (await native.call("network-probe", probe)).answered;
    },
    capacity: {
      threads: Math.min(threadsMax, availableParallelism()),
      connectionsMax: Math.floor(connections),
    },
  });
  await proxy.open();
  native.onEvent((event) => {
    if (event.event === "exit" && event.containerId === id) proxy.handleExit();
  });
  const address = new SharedAddress({ proxy, lan: hostLan, clock, log: options.log });
  proxy.onStatus(() => void address.update());
  proxy.onAssignment(() => void address.update());
  return { proxy, files, address };
}

/** Returns the last line in which HAProxy names the cause of a failure. */
async function readAlert(logPath: string): Promise<string> {
  const file = await open(logPath, "r");
  try {
    const position = Math.max(0, (await file.stat()).size - alertSearchBytes);
    const { buffer, bytesRead } = await file.read({
      buffer: Buffer.alloc(alertSearchBytes),
      position,
    });
    const alerts = [
      ...buffer.toString("utf8", 0, bytesRead).matchAll(/\[ALERT\] +\(\d+\) : ([^\n]*?)\\n"/g),
    ];
    return (
      alerts.findLast(([, text]) => !/Fatal errors|Error\(s\) found/.test(text ?? ""))?.[1] ?? ""
    );
  } finally {
    await file.close();
  }
}
