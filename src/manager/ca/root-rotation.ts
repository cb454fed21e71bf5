/**
 * Rotation of the root certificate. The next root signs from the start, and its bridge, signed by the present one, goes
 * with every certificate. When each node that is here has one of those, the next root takes the place of the present
 * one. Nodes that are away do not hold it up: they are known by their key when they come back.
 */

import { present } from "../../lib/assert.ts";
import { after, type InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Cluster, ClusterSpec, RootCa } from "../../model/cluster.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import { updateRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { type Controller, noChange } from "../controller.ts";
import { clusterOf } from "../dispatcher/node-rows.ts";
import type { CertificateAuthority, Signer } from "./authority.ts";
import { createToken } from "./join-token.ts";

/** Roots that are remembered: a node that missed more rotations than this joins anew. */
const earlierMax = 3;
/** How long a rotation waits for a node that has joined and not yet been heard of, in ms. */
const arrivalMs = 60_000;

export type RootChange = Pick<Cluster, "rootCa" | "nextRoot">;
/** A root that a user gave, as PEM; empty texts where none was. */
export interface GivenRoot {
  readonly certificatePem: string;
  readonly keyPem: string;
}

/** The change of roots that an update of the swarm to `spec` asks for; null when it asks for none. */
export async function changeOfRoot(
  cluster: Cluster,
  spec: Pick<ClusterSpec, "forceRotate" | "externalCas">,
  given: GivenRoot,
  authority: CertificateAuthority,
  now: InstantMs,
): Promise<RootChange | null> {
  const { keyPem, certificatePem } = given;
  if (certificatePem === "" && keyPem !== "") {
    throw failure(
      "invalid",
      "if a signing CA key is provided, the signing CA cert must also be provided",
    );
  }
  const { rootCa, nextRoot = null } = cluster;
  const current = withUrls(rootCa, spec.externalCas, true);
  const isForced = (spec.forceRotate ?? 0) !== (cluster.spec.forceRotate ?? 0);
  if (certificatePem === "" && !isForced) {
    await mustSign(current, "current", authority);
    if (nextRoot !== null) await mustSign(withUrls(nextRoot, spec.externalCas), "next", authority);
    return null;
  }
  const root =
    certificatePem === ""
      ? await authority.createRoot(now)
      : authority.readRoot(certificatePem, keyPem, now);
  const keyDigest = digestOf(root);
  // A root of an earlier release does not say its key.
  const known = {
    ...rootCa,
    keyDigest: digestOf(authority.readRoot(rootCa.certificatePem, rootCa.keyPem, 0 as InstantMs)),
  };
  const isPresent = root.digest === rootCa.digest;
  await mustSign(withUrls(root, spec.externalCas, isPresent), "desired", authority);
  if (isPresent) return { rootCa: { ...known, keyPem: root.keyPem }, nextRoot: null };
  if (keyDigest === known.keyDigest) {
    throw failure("invalid", "Cannot update to a cert with an identical key");
  }
  if (root.digest === nextRoot?.digest) {
    return { rootCa: known, nextRoot: { ...nextRoot, keyPem: root.keyPem } };
  }
  if (root.keyPem === "" && rootCa.keyPem === "") {
    throw failure(
      "invalid",
      "rotating from one external CA to a different external CA is not supported",
    );
  }
  await mustSign(current, "current", authority);
  const signer = rootCa.keyPem === "" ? current : rootCa;
  const bridgePem = await authority.crossSign(signer, root);
  return { rootCa: known, nextRoot: { ...root, keyDigest, bridgePem } };
}

/** Refuses a root that nobody could sign with: its key is neither here nor with an authority that answers. */
async function mustSign(
  root: Signer,
  which: "current" | "desired" | "next",
  authority: CertificateAuthority,
): Promise<void> {
  if (root.keyPem !== "") return;
  try {
    await authority.reach(root);
  } catch (error) {
    throw failure(
      "invalid",
      `there must be at least one valid, reachable external CA corresponding to the ${which} CA certificate: ${errorMessage(error)}`,
      error,
    );
  }
}

/** The root with the external authorities that sign for it. */
function withUrls(root: RootCa, all: ClusterSpec["externalCas"], isPresent = false): Signer {
  const plain = (pem: string): string => pem.replace(/\s/g, "");
  const own = (all ?? []).filter(({ certificatePem }) =>
    certificatePem === "" ? isPresent : plain(certificatePem) === plain(root.certificatePem),
  );
  return { ...root, urls: own.map(({ url }) => url) };
}

function digestOf({ keyDigest }: RootCa): string {
  return present(keyDigest, "a root's key digest");
}

/** Refuses a rotation while a node is here that could not follow it. */
export function refuseOldNodes(view: View): void {
  const old = [...view.table("nodes").all()].filter(
    (node) => node.state !== "down" && isBelowLevel(node, featureLevels.secrets),
  );
  if (old.length === 0) return;
  throw failure(
    "failed-precondition",
    `rotating the root certificate: ${namesOf(old)} cannot follow; upgrade Shoal there first`,
  );
}

/** The root that signs nodes' certificates now, with its external authorities, and the bridges that go with them. */
export function issuerOf({
  rootCa,
  nextRoot,
  spec,
}: Pick<Cluster, "rootCa" | "nextRoot" | "spec">): {
  readonly root: Signer;
  readonly bridgesPem: string;
} {
  const earlier = (rootCa.earlier ?? []).map(({ bridgePem }) => bridgePem).join("");
  if (nextRoot == null) {
    return { root: withUrls(rootCa, spec.externalCas, true), bridgesPem: earlier };
  }
  return {
    root: withUrls(nextRoot, spec.externalCas),
    bridgesPem: nextRoot.bridgePem + earlier,
  };
}

/** Nodes that the rotation waits for. */
export function awaitedNodes(view: View, now: InstantMs): readonly Node[] {
  const issuerKey = clusterOf(view)?.nextRoot?.keyDigest;
  if (issuerKey === undefined) return [];
  return [...view.table("nodes").all()].filter(({ state, description, meta }) => {
    if (isAway(state)) return false;
    if (description === null) return now < after(meta.createdAt, arrivalMs);
    return description.certificate?.issuerKey !== issuerKey;
  });
}

/** Sentences about rotations for `docker info`: whom one waits for, and who has missed one. */
export function rotationNotes(view: View, now: InstantMs): readonly string[] {
  const cluster = clusterOf(view);
  if (cluster === null) return [];
  const issuerKey = issuerOf(cluster).root.keyDigest;
  const awaited = awaitedNodes(view, now);
  const absent = [...view.table("nodes").all()].filter(
    ({ state, description }) =>
      isAway(state) &&
      issuerKey !== undefined &&
      description?.certificate !== undefined &&
      description.certificate.issuerKey !== issuerKey,
  );
  return [
    ...(awaited.length === 0
      ? []
      : [`WARNING: the rotation of the swarm's root certificate waits for ${namesOf(awaited)}`]),
    ...(absent.length === 0
      ? []
      : [
          `WARNING: ${namesOf(absent)} missed a rotation of the swarm's root certificate, and will follow when back; remove with \`docker node rm\` what is gone for good`,
        ]),
  ];
}

/** Puts the next root in its place when no node is waited for. Tokens pin the root, so there are new ones. */
export const rootRotationController: Controller = {
  name: "root-rotation",
  *keysForChange({ table }) {
    if (table === "nodes" || table === "clusters") yield "root";
  },
  *keysAtStart() {
    yield "root";
  },
  reconcile(_key, view, now, random) {
    const cluster = clusterOf(view);
    if (cluster?.nextRoot == null) return noChange;
    const awaited = awaitedNodes(view, now);
    if (awaited.length > 0) {
      const isArrival = awaited.every(({ description }) => description === null);
      return { groups: [], requeueAt: isArrival ? after(now, 1_000) : null };
    }
    const { rootCa, nextRoot } = cluster;
    const { bridgePem, ...root } = nextRoot;
    const last = {
      certificatePem: rootCa.certificatePem,
      digest: rootCa.digest,
      keyDigest: rootCa.keyDigest ?? "",
      bridgePem,
    };
    const earlier = [last, ...(rootCa.earlier ?? [])].slice(0, earlierMax);
    const joinTokens = {
      worker: createToken(root.digest, random),
      manager: createToken(root.digest, random),
    };
    const changed = { rootCa: { ...root, earlier }, nextRoot: null, joinTokens, madeTokens: [] };
    return { groups: [[updateRow("clusters", cluster, changed)]], requeueAt: null };
  },
};

function namesOf(nodes: readonly Node[]): string {
  const names = nodes.map(({ id, description }) => description?.hostname || id);
  return `node${names.length === 1 ? "" : "s"} ${names.slice(0, 5).join(", ")}${
    names.length > 5 ? ` and ${names.length - 5} more` : ""
  }`;
}

/** A node without a running daemon follows the rotation when it returns. */
function isAway(state: Node["state"]): boolean {
  return state === "down" || state === "disconnected";
}
