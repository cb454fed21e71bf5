/** Pulls the image of a task through a manager, for a node that has no route to the registry. */

import type { IncomingMessage } from "node:http";
import { getBlob } from "../../io/cluster/client.ts";
import { readBytes } from "../../io/http-client/read.ts";
import { listConnectionErrors } from "../../io/http-client/transport.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { getFamily } from "../../lib/host-port.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import type { LoginsRequest } from "../../wire/registry-logins.ts";
import { manifestBytesMax } from "../registry-client/limits.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { SourceBusy } from "../store/content/retry-transfer.ts";

export interface RelayRequest extends LoginsRequest {
  readonly platform: string;
}

type Swarm = Pick<SwarmNode, "askManagers" | "state">;

const noRouteCodes: readonly string[] = ["ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"];

/** Returns null unless `error` says that this node has no route, and there is a manager to ask. */
export function findRelay(swarm: Swarm, request: RelayRequest, error: unknown): BlobSource | null {
  return needsRelay(swarm, error) ? createRelaySource(swarm, request) : null;
}

export function needsRelay(swarm: Pick<Swarm, "state">, error: unknown): boolean {
  const state = swarm.state();
  if (state === null || state.managers.every((address) => address === state.clusterAddress))
    return false;
  // The resolver of a host without any IPv4 address does not return IPv4 addresses.
  const isIpv6Node = getFamily(state.clusterAddress) === "IPv6";
  const isNoRoute = (code: string) =>
    noRouteCodes.includes(code) || (isIpv6Node && code === "ENOTFOUND");
  const codes = listConnectionErrors(error);
  return codes.length > 0 && codes.every(isNoRoute);
}

function createRelaySource(swarm: Swarm, request: RelayRequest): BlobSource {
  async function open(
    reference: string,
    query: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>> {
    const path = `${reference}?${new URLSearchParams({ ...request, ...query })}`;
    const state = swarm.state();
    const ownAddress = dialAddress(state, state?.clusterAddress ?? "");
    let lastError: unknown = failure("unavailable", "no other manager is known");
    const response = await swarm.askManagers(async (address, identity) => {
      // This node's own manager has no route either.
      if (address === ownAddress) throw lastError;
      return await getBlob(address, identity, path, signal).catch((error: unknown) => {
        lastError = error;
        throw error;
      });
    });
    if (response === null) throw lastError;
    if ("blob" in response) return readBody(response.blob);
    throw new SourceBusy("the manager is busy fetching images for other nodes");
  }

  async function* readBody(response: IncomingMessage): AsyncIterable<Uint8Array> {
    try {
      yield* response;
    } catch (error) {
      throw failure(
        "unavailable",
        `receiving ${request.image} from a manager: ${errorMessage(error)}`,
        error,
      );
    }
  }

  return {
    async manifest(reference, signal) {
      const body = await open(reference, { relay: "manifest" }, signal);
      const bytes = await readBytes(body, manifestBytesMax, `the manifest of ${request.image}`);
      const descriptor = { mediaType: "", digest: computeDigest(bytes), size: bytes.length };
      return { descriptor, bytes };
    },
    blob: ({ digest }, offset, signal) =>
      open(digest, { relay: "blob", offset: String(offset) }, signal),
  };
}
