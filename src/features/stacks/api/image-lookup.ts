/** Looks up the images of a stack request as its caller. */
import type { FastifyRequest } from "fastify";
import { getBackend } from "../../../api/request-scope.ts";
import type { StackDefinition } from "../../../backend/stacks.ts";
import { readRegistryAuth } from "../../../model/registry-auth.ts";

/** The time for all images of one request. Those that are left count as unreadable. */
const lookupsMsMax = 60_000;

export function createImageLookup(
  request: FastifyRequest,
): NonNullable<StackDefinition["findImageVolumes"]> {
  let deadline: AbortSignal | undefined;
  return async (image, registryAuth) => {
    const { registry, registryLogins } = getBackend(request);
    deadline ??= AbortSignal.timeout(lookupsMsMax);
    const credentials = registryAuth === null ? null : readRegistryAuth(registryAuth);
    const findLogins = (domain: string) => registryLogins.findForRegistry(domain);
    return await registry.findVolumes(image, credentials, deadline, findLogins);
  };
}
