/**
 * Rotates the root certificate. The next root starts signing immediately. Each new certificate
 * includes a bridge certificate, which is the next root cross-signed by the current root. When
 * every available node has a new certificate, the next root replaces the current one. Unavailable
 * nodes do not block the rotation, because they are recognized by their key when they return.
 */

import { present } from "../../lib/assert.ts";
import { after, type InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Cluster, ClusterSpec, RootCa } from "../../model/cluster.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import { updateRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import type { CertificateAuthority, Signer } from "../../wire/authority.ts";
import { type Controller, noChange } from "../common/controller.ts";
import { findCluster } from "../common/lookup.ts";
import { createToken } from "./join-token.ts";

/**
 * The number of previous roots that are kept. A node that missed more rotations must join again.
 */
const previousRootsMax = 3;
/** How long a rotation waits for a node that has joined but not connected yet, in ms. */
const firstSessionWaitMs = 60_000;

export type RootChange = Pick<Cluster, "rootCa" | "nextRoot">;
/** A root that a user provided, in PEM format. Missing values are empty strings. */
export interface ProvidedRoot {
  readonly certificatePem: string;
  readonly keyPem: string;
}

/** Returns the root change that updating the swarm to `spec` requires, or null if there is none. */
export async function planRootChange(
  cluster: Cluster,
  spec: Pick<ClusterSpec, "forceRotate" | "externalCas">,
  provided: ProvidedRoot,
  authority: CertificateAuthority,
  now: InstantMs,
): Promise<RootChange | null> {
  const { keyPem, certificatePem } = provided;
  if (certificatePem === "" && keyPem !== "") {
    throw failure(
      "invalid",
      "if a signing CA key is provided, the signing CA cert must also be provided",
    );
  }
  const { rootCa, nextRoot = null } = cluster;
  const current = withExternalCaUrls(rootCa, spec.externalCas, true);
  const isForced = (spec.forceRotate ?? 0) !== (cluster.spec.forceRotate ?? 0);
  if (certificatePem === "" && !isForced) {
    await requireCanSign(current, "current", authority);
    if (nextRoot !== null)
      await requireCanSign(withExternalCaUrls(nextRoot, spec.externalCas), "next", authority);
    return null;
  }
  const root =
    certificatePem === ""
      ? await authority.createRoot(now)
      : authority.readRoot(certificatePem, keyPem, now);
  const keyDigest = requireKeyDigest(root);
  // A root from an earlier release has no key digest, so compute it.
  const currentWithDigest = {
    ...rootCa,
    keyDigest: requireKeyDigest(
      authority.readRoot(rootCa.certificatePem, rootCa.keyPem, 0 as InstantMs),
    ),
  };
  const isCurrent = root.digest === rootCa.digest;
  await requireCanSign(withExternalCaUrls(root, spec.externalCas, isCurrent), "desired", authority);
  if (isCurrent) return { rootCa: { ...currentWithDigest, keyPem: root.keyPem }, nextRoot: null };
  if (keyDigest === currentWithDigest.keyDigest) {
    throw failure("invalid", "Cannot update to a cert with an identical key");
  }
  if (root.digest === nextRoot?.digest) {
    return { rootCa: currentWithDigest, nextRoot: { ...nextRoot, keyPem: root.keyPem } };
  }
  if (root.keyPem === "" && rootCa.keyPem === "") {
    throw failure(
      "invalid",
      "rotating from one external CA to a different external CA is not supported",
    );
  }
  await requireCanSign(current, "current", authority);
  const signer = rootCa.keyPem === "" ? current : rootCa;
  const bridgePem = await authority.crossSign(signer, root);
  return { rootCa: currentWithDigest, nextRoot: { ...root, keyDigest, bridgePem } };
}

/**
 * Throws if the root cannot sign, because its key is neither stored here nor held by a reachable
 * external CA.
 */
async function requireCanSign(
  root: Signer,
  rootLabel: "current" | "desired" | "next",
  authority: CertificateAuthority,
): Promise<void> {
  if (root.keyPem !== "") return;
  try {
    await authority.verifyExternalCa(root);
  } catch (error) {
    throw failure(
      "invalid",
      `there must be at least one valid, reachable external CA corresponding to the ${rootLabel} CA certificate: ${errorMessage(error)}`,
      error,
    );
  }
}

/** Returns the root with the URLs of the external CAs that sign for it. */
function withExternalCaUrls(
  root: RootCa,
  externalCas: ClusterSpec["externalCas"],
  isCurrent = false,
): Signer {
  const stripWhitespace = (pem: string): string => pem.replace(/\s/g, "");
  const matching = (externalCas ?? []).filter(({ certificatePem }) =>
    certificatePem === ""
      ? isCurrent
      : stripWhitespace(certificatePem) === stripWhitespace(root.certificatePem),
  );
  return { ...root, urls: matching.map(({ url }) => url) };
}

function requireKeyDigest({ keyDigest }: RootCa): string {
  return present(keyDigest, "a root's key digest");
}

/** Throws if a node that is not down runs a release that does not support root rotation. */
export function requireRotationSupport(view: View): void {
  const outdatedNodes = [...view.table("nodes").all()].filter(
    (node) => node.state !== "down" && isBelowLevel(node, featureLevels.secrets),
  );
  if (outdatedNodes.length === 0) return;
  throw failure(
    "failed-precondition",
    `rotating the root certificate: ${formatNodeNames(outdatedNodes)} must be upgraded first, because the installed Shoal release does not support it`,
  );
}

/**
 * Returns the root that currently signs node certificates, and the bridge certificates to append to
 * them.
 */
export function currentIssuer({
  rootCa,
  nextRoot,
  spec,
}: Pick<Cluster, "rootCa" | "nextRoot" | "spec">): {
  readonly root: Signer;
  readonly bridgesPem: string;
} {
  const earlierBridgesPem = (rootCa.earlier ?? []).map(({ bridgePem }) => bridgePem).join("");
  if (nextRoot == null) {
    return {
      root: withExternalCaUrls(rootCa, spec.externalCas, true),
      bridgesPem: earlierBridgesPem,
    };
  }
  return {
    root: withExternalCaUrls(nextRoot, spec.externalCas),
    bridgesPem: nextRoot.bridgePem + earlierBridgesPem,
  };
}

/** Returns the nodes that the rotation is waiting for. */
export function findPendingNodes(view: View, now: InstantMs): readonly Node[] {
  const issuerKey = findCluster(view)?.nextRoot?.keyDigest;
  if (issuerKey === undefined) return [];
  return [...view.table("nodes").all()].filter(({ state, description, meta }) => {
    if (isUnavailable(state)) return false;
    if (description === null) return now < after(meta.createdAt, firstSessionWaitMs);
    return description.certificate?.issuerKey !== issuerKey;
  });
}

/**
 * Returns the warnings for `docker info` about nodes that a rotation is waiting for, or that have
 * missed one.
 */
export function rotationWarnings(view: View, now: InstantMs): readonly string[] {
  const cluster = findCluster(view);
  if (cluster === null) return [];
  const issuerKey = currentIssuer(cluster).root.keyDigest;
  const pendingNodes = findPendingNodes(view, now);
  const missedRotation = [...view.table("nodes").all()].filter(
    ({ state, description }) =>
      isUnavailable(state) &&
      issuerKey !== undefined &&
      description?.certificate !== undefined &&
      description.certificate.issuerKey !== issuerKey,
  );
  return [
    ...(pendingNodes.length === 0
      ? []
      : [
          `WARNING: the rotation of the swarm's root certificate waits for ${formatNodeNames(pendingNodes)}`,
        ]),
    ...(missedRotation.length === 0
      ? []
      : [
          `WARNING: ${formatNodeNames(missedRotation)} missed a rotation of the swarm's root certificate, and will catch up after reconnecting; use \`shoal node rm\` to remove nodes that will not return`,
        ]),
  ];
}

/**
 * Completes the rotation once no node is pending. It creates new join tokens, because tokens pin
 * the root.
 */
export const rootRotationController: Controller = {
  name: "root-rotation",
  *keysForChange({ table }) {
    if (table === "nodes" || table === "clusters") yield "root";
  },
  *keysAtStart() {
    yield "root";
  },
  reconcile(_key, view, now, random) {
    const cluster = findCluster(view);
    if (cluster?.nextRoot == null) return noChange;
    const pendingNodes = findPendingNodes(view, now);
    if (pendingNodes.length > 0) {
      const awaitsOnlyNewNodes = pendingNodes.every(({ description }) => description === null);
      return { groups: [], requeueAt: awaitsOnlyNewNodes ? after(now, 1_000) : null };
    }
    const { rootCa, nextRoot } = cluster;
    const { bridgePem, ...root } = nextRoot;
    const previousRoot = {
      certificatePem: rootCa.certificatePem,
      digest: rootCa.digest,
      keyDigest: rootCa.keyDigest ?? "",
      bridgePem,
    };
    const earlier = [previousRoot, ...(rootCa.earlier ?? [])].slice(0, previousRootsMax);
    const joinTokens = {
      worker: createToken(root.digest, random),
      manager: createToken(root.digest, random),
    };
    const changed = { rootCa: { ...root, earlier }, nextRoot: null, joinTokens, madeTokens: [] };
    return { groups: [[updateRow("clusters", cluster, changed)]], requeueAt: null };
  },
};

function formatNodeNames(nodes: readonly Node[]): string {
  const names = nodes.map(({ id, description }) => description?.hostname || id);
  return `node${names.length === 1 ? "" : "s"} ${names.slice(0, 5).join(", ")}${
    names.length > 5 ? ` and ${names.length - 5} more` : ""
  }`;
}

/** A node without a running daemon catches up with the rotation when it returns. */
function isUnavailable(state: Node["state"]): boolean {
  return state === "down" || state === "disconnected";
}
