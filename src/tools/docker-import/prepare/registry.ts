/** Finds out whether Shoal's nodes can get an image by the digest that its registry has for it. */

import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import { describeRefusal } from "../deadline.ts";
import { copyTimeoutMs, imageIdleMs, slowRequestTimeoutMs } from "../limits.ts";
import type { Session } from "../session.ts";
import type { ImageJson } from "../types.ts";

/** The registries that did not answer in a session, so that each delays it only once. */
const silentRegistries = new WeakMap<Session, Map<string, string>>();

/**
 * Returns the reason why a node cannot get the image from its registry, or null. Only a manager can
 * try the swarm's stored logins, so a refusal on another node just shows that it reaches the registry.
 */
export async function findRegistryProblem(
  session: Session,
  node: string | null,
  reference: string,
): Promise<string | null> {
  const silent = silentRegistries.get(session) ?? new Map<string, string>();
  silentRegistries.set(session, silent);
  const key = `${node}/${parseReference(reference).domain}`;
  const known = silent.get(key);
  if (known !== undefined) return known;
  try {
    await session.shoal(node).get(`/distribution/${reference}/json`, slowRequestTimeoutMs);
    return null;
  } catch (error) {
    const reason = describeRefusal(error);
    const code = error instanceof ShoalError ? error.code : "internal";
    if (code === "internal") silent.set(key, reason);
    const needsLogin =
      /^(unauthorized|forbidden)$/.test(code) || classifyApiError(reason) === "pull-denied";
    if (!needsLogin) return reason;
    const { domain } = parseReference(reference);
    return node === null ? `${reason}; store a login with "shoal registry login ${domain}"` : null;
  }
}

/** Pulls without credentials, and returns the image's ID. Returns null if the pull fails. */
export async function tryPull(
  session: Session,
  node: string | null,
  reference: string,
): Promise<string | null> {
  const shoal = session.shoal(node);
  const find = async () => (await shoal.find<ImageJson>(`/images/${reference}/json`))?.Id ?? null;
  const existing = await find();
  if (existing !== null) return existing;
  session.print(`Pulling image ${reference} on ${node ?? "this node"}`);
  const path = `/images/create?${new URLSearchParams({ fromImage: reference })}`;
  const idleMs = Math.max(imageIdleMs, session.settings.waitMs);
  await shoal.send("POST", path, undefined, copyTimeoutMs, idleMs).catch(errorMessage);
  return await find();
}
