/** The files, keys and sockets of a node's part of the mesh. */

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { createServer, isIP, type Server, type Socket } from "node:net";
import { readChecked, writeChecked } from "../../../../io/files/checked-json.ts";
import { findSourceAddress } from "../../../../io/host/info.ts";
import { readText } from "../../../../io/host/read.ts";
import { execute } from "../../../../io/programs/execute.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import { isUnspecifiedHost, joinAddress, splitAddress } from "../../../../lib/host-port.ts";
import type { Log } from "../../../../lib/log.ts";
import { isMeshAddress, meshSubnet } from "../../model/addresses.ts";
import type { MeshHost, SavedMesh } from "../mesh-host.ts";

const ssTimeoutMs = 5_000;

export interface MeshHostOptions {
  readonly path: string;
  /** Returns the `host:port` that the node advertises. */
  readonly clusterAddress: () => string;
  readonly listener: {
    readonly host: string;
    readonly port: number;
    accept(connection: Socket): void;
  };
  readonly log: Log;
}

export function openMeshHost({ path, clusterAddress, listener, log }: MeshHostOptions): MeshHost {
  const { port } = listener;
  let extra: { readonly address: string; readonly server: Server } | null = null;
  return {
    port,
    async load() {
      try {
        return (await readChecked(path)) as SavedMesh | null;
      } catch (error) {
        log.error({ error: errorMessage(error) }, "the node joins the mesh with a new key");
        return null;
      }
    },
    save: (mesh) => (mesh === null ? rm(path, { force: true }) : writeChecked(path, mesh)),
    createKey() {
      const { d = "", x = "" } = generateKeyPairSync("x25519").privateKey.export({ format: "jwk" });
      const toHex = (text: string) => Buffer.from(text, "base64url").toString("hex");
      return { privateKey: toHex(d), publicKey: toHex(x) };
    },
    async listEndpoints({ dataPathAddress, externalDataPath, otherAddresses = [] }) {
      const advertised = splitAddress(clusterAddress());
      // Nodes behind the same router reach each other at their private addresses.
      const inside = externalDataPath ? await findSourceAddress(dataPathAddress) : null;
      const hosts = [dataPathAddress, advertised?.host, inside, ...otherAddresses];
      const usable = hosts.filter((host) => host && isIP(host) !== 0 && !isMeshAddress(host));
      return [...new Set(usable as string[])].map((host) =>
        joinAddress(host, host === advertised?.host ? advertised.port : port),
      );
    },
    async listenAt(address) {
      if (isUnspecifiedHost(listener.host) || address === (extra?.address ?? null)) return;
      extra?.server.close();
      extra = null;
      if (address === null) return;
      const server = createServer((connection) => listener.accept(connection));
      await once(server.listen(port, address), "listening");
      server.on("error", (error) => log.error({ error: error.message }, "a listener failed"));
      extra = { address, server };
    },
    ignoresPings: () => Number(readText("/proc/sys/net/ipv4/icmp_echo_ignore_all")) > 0,
    async hasConnections() {
      const args = ["-Htn", "state", "established", "dst", meshSubnet];
      return (await execute("ss", args, { timeoutMs: ssTimeoutMs })).stdout.trim() !== "";
    },
  };
}
