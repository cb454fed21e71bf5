/** The stored registry logins: their backend operations, and their delivery to the nodes that pull. */
import type { RegistryLoginBackend } from "../../backend/access.ts";
import { requestRegistryLogins } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import {
  removeRegistryLogin,
  selectLoginsForNode,
  setRegistryLogin,
} from "../../manager/control/registry-logins.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { RegistryLoginSpec } from "../../model/registry-login.ts";
import { parseReference, parseRegistryDomain } from "../../specs/image/reference.ts";
import type { View } from "../../store/types.ts";
import type { LoginsReply, LoginsRequest } from "../../wire/registry-logins.ts";
import type { SwarmAccess } from "../common/store-access.ts";

/** The number of stacks whose logins are tried to resolve one image. */
const resolvingStacksMax = 10;

export function createRegistryLoginBackend(
  { random, view, change }: SwarmAccess,
  swarm: Pick<SwarmNode, "managerOrNull">,
): RegistryLoginBackend {
  return {
    list: async () => [...(await view()).table("registryLogins").all()],
    async set(requested) {
      const spec = { ...requested, host: parseLoginHost(requested.host) };
      const { warnings } = await change(spec.host, (rows) => ({
        group: setRegistryLogin(rows, spec, random),
        warnings: listOutdatedNodes(rows),
      }));
      return { host: spec.host, warnings };
    },
    async remove(address, stack) {
      const host = parseLoginHost(address);
      await change(host, (rows) => ({ group: removeRegistryLogin(rows, host, stack) }));
    },
    async findForRegistry(domain) {
      // Without stored logins, resolving an image needs neither a manager nor a quorum.
      if (!swarm.managerOrNull()?.store.view().table("registryLogins").size) return [];
      const logins = [...(await view()).table("registryLogins").by("host", domain.toLowerCase())];
      return [
        ...logins.filter(({ stack }) => stack !== "").slice(0, resolvingStacksMax),
        ...logins.filter(({ stack }) => stack === ""),
      ];
    },
  };
}

/** Handles a node's request on a manager. `nodeId` comes from the node's certificate. */
export async function serveRegistryLogins(
  swarm: Pick<SwarmNode, "manager">,
  body: unknown,
  nodeId: string,
): Promise<LoginsReply> {
  const { kind, id, image } = (body ?? {}) as Partial<Record<keyof LoginsRequest, unknown>>;
  if (
    (kind !== "task" && kind !== "volume") ||
    typeof id !== "string" ||
    typeof image !== "string"
  ) {
    throw failure("invalid", "a request for registry logins needs a task or volume, and an image");
  }
  const { raft, store } = swarm.manager();
  await raft.linearize();
  if (store.view().table("registryLogins").size === 0) return { logins: [] };
  const domain = parseReference(image).domain.toLowerCase();
  const logins = selectLoginsForNode(store.view(), nodeId, { kind, id, image }, domain);
  return { logins: logins.map(({ host, stack, source }) => ({ host, stack, source })) };
}

/** Requests the logins for a pull of this node from a manager. The node does not store them. */
export async function fetchRegistryLogins(
  swarm: Pick<SwarmNode, "askManagers">,
  request: LoginsRequest,
): Promise<readonly RegistryLoginSpec[]> {
  const reply = await swarm.askManagers((address, identity) =>
    requestRegistryLogins(address, identity, request),
  );
  return reply?.logins ?? [];
}

/** Accepts the forms of `docker login`, such as `https://HOST/v2/`, and returns the host of image names. */
function parseLoginHost(address: string): string {
  const [, authority = ""] =
    /^(?:https?:\/\/)?([^/]{1,255})(?:\/(?:v[12]\/?)?)?$/.exec(address.toLowerCase()) ?? [];
  const isHost = /^([a-z0-9]([a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:]+\])(:\d{1,5})?$/.test(authority);
  // In an image name, a first component without a dot or a port is a Docker Hub user.
  if (isHost && /[.:]|^localhost$/.test(authority)) return parseRegistryDomain(authority);
  throw failure(
    "invalid",
    "invalid registry: expected a host with an optional port and without a repository, such as ghcr.io, registry.example:5000 or docker.io",
  );
}

function listOutdatedNodes(view: View): readonly string[] {
  const outdated = [...view.table("nodes").all()].filter((node) =>
    isBelowLevel(node, featureLevels.accessControl),
  );
  if (outdated.length === 0) return [];
  const names = outdated.slice(0, 5).map(({ description }) => description?.hostname);
  return [
    `nodes of an earlier release cannot use stored logins; upgrade ${names.join(", ")}${outdated.length > names.length ? " and the others" : ""}`,
  ];
}
