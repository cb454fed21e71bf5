/** Decides the platform of an image, the node that builds it and the nodes that hold it. */

import type { BuildUserNamespace } from "../../../backend/builds.ts";
import { command, type Message, say } from "../../../lib/advice.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { parseConstraints } from "../../../model/constraint.ts";
import { featureLevels, hasLevel, isBelowLevel } from "../../../model/feature-level.ts";
import { readLabel } from "../../../model/labels.ts";
import type { Node } from "../../../model/node.ts";
import { conditionsOf, isAvoided, isBlocked } from "../../../model/node-conditions.ts";
import { nodeMatches } from "../../../scheduler/constraint.ts";
import { normalizePlatform, parsePlatform } from "../../../specs/image/platform.ts";
import type { View } from "../../../store/types.ts";
import { mayUseManagers } from "../../access/control/managers.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { copiesMin } from "../../image-copies/model/image-copies.ts";
import { buildConstraints } from "../model/labels.ts";
import type { ImageTarget } from "../model/messages.ts";

/** The number of workers that can have the second copy. Each lookup asks them. */
const workersMax = 3;

export function nameNode({ id, description }: Node): string {
  return description?.hostname || id;
}

/** An older manager could neither hold an image for its source nor find it again. */
export function requireUpgradedManagers(view: View): void {
  const older = listManagers(view).filter((node) => isBelowLevel(node, featureLevels.projects));
  if (older.length === 0) return;
  throw failure(
    "conflict",
    `making images from a project's files needs a later release on every manager; upgrade ${older.map(nameNode).join(", ")}`,
  );
}

/** Returns the architecture of the nodes that run the image. `user` is null for an admin. */
export function findArchitecture(view: View, user: UserSpec | null, target: ImageTarget): string {
  if (target.platform !== null) {
    const unknown = { os: "linux", architecture: "", variant: "" };
    const { os, architecture } = parsePlatform(target.platform, unknown);
    if (os === "linux" && architecture !== "") return architecture;
    throw failure("invalid", `platform ${target.platform}: expected one such as linux/amd64`);
  }
  const constraints = parseConstraints(target.constraints);
  const allowed = listAllowed(view, user).filter(({ description }) => description !== null);
  const matching = allowed.filter((node) => nodeMatches(constraints, node));
  const active = matching.filter(({ spec }) => spec.availability !== "drain");
  const nodes = [active, matching, allowed].find(({ length }) => length > 0) ?? [];
  const [first, ...others] = [...new Set(nodes.map(getArchitecture))].sort();
  if (first === undefined)
    throw failure("unavailable", "no node has reported its architecture yet");
  if (others.length === 0) return first;
  const reported = nodes.find((node) => getArchitecture(node) === first)?.description?.architecture;
  throw failure(
    "invalid",
    `the nodes that can run it have different architectures (${[first, ...others].join(", ")}), and an image is built for one; set "platform: linux/${first}" on the service, or add the placement constraint node.platform.arch==${reported}`,
  );
}

export interface BuilderRequest {
  /** The stack, or the pattern whose cache it shares. */
  readonly cacheScope: string;
  /** Null for an admin. */
  readonly user: UserSpec | null;
  readonly architecture: string;
  readonly lostNodes: readonly string[];
  readonly userNamespace?: BuildUserNamespace | undefined;
}

/** Every manager chooses the same node for a scope, which therefore has its cache, while it has room. */
export function chooseBuilder(view: View, request: BuilderRequest): Node {
  const { cacheScope, user, architecture, lostNodes, userNamespace } = request;
  const lacksNamespace = ({ description }: Node) =>
    userNamespace !== undefined && description?.userNamespaces?.problem !== null;
  const expressions = readLabel(buildConstraints, requireCluster(view).spec.labels) ?? [];
  const constraints = parseConstraints(expressions);
  const allowed = listAllowed(view, user);
  const kind = allowed.length === view.table("nodes").size ? "node" : "worker";
  const requirements: readonly (readonly [Message, (node: Node) => boolean])[] = [
    [
      say`meets the build constraints ${expressions.join(", ")}; change them with ${command("swarm update", null, { flags: ["--build-constraint-rm", { placeholder: "CONSTRAINT" }] })}`,
      (node) => nodeMatches(constraints, node),
    ],
    [
      `that may build has the architecture ${architecture}; add one, or change the service's platform`,
      (node) => getArchitecture(node) === architecture,
    ],
    [
      "that may build has a release that can; upgrade one",
      (node) => hasLevel(node, featureLevels.projects),
    ],
    [
      `that may build can use a user namespace, which the builds of stack ${userNamespace?.stack} require; upgrade one, or see "shoal doctor" on it`,
      (node) => !(userNamespace?.isRequired && lacksNamespace(node)),
    ],
    [
      say`that may build is ready, active and healthy; see ${command("node ls")}`,
      (node) =>
        isReady(node) &&
        node.spec.availability === "active" &&
        !isBlocked(node) &&
        !lostNodes.includes(node.id),
    ],
  ];
  let nodes = allowed;
  for (const [problem, isMet] of requirements) {
    nodes = nodes.filter(isMet);
    if (nodes.length === 0) throw failure("unavailable", say`no ${kind} ${problem}`);
  }
  // Nodes with about the same memory count as equal, so that the stacks are spread over them.
  const size = ({ description }: Node) =>
    Math.round(Math.log2(description?.resources.memoryBytes || 1));
  const rank = ({ id }: Node) => scramble(`${cacheScope} ${id}`);
  const compare = (a: Node, b: Node) =>
    Number(lacksNamespace(a)) - Number(lacksNamespace(b)) ||
    Number(isAvoided(a)) - Number(isAvoided(b)) ||
    Number(hasLowDisk(a)) - Number(hasLowDisk(b)) ||
    size(b) - size(a) ||
    rank(a) - rank(b);
  return nodes.reduce((best, node) => (compare(node, best) < 0 ? node : best));
}

/** Returns true if the build could run on another node than this one. */
export function hasOtherBuilder(view: View, request: BuilderRequest, { id }: Node): boolean {
  try {
    chooseBuilder(view, { ...request, lostNodes: [...request.lostNodes, id] });
    return true;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return false;
  }
}

function hasLowDisk(node: Node): boolean {
  return conditionsOf(node).some(({ kind }) => kind === "disk-low");
}

/** Returns the nodes that may hold an image: the managers, and a few workers if there is only one. */
export function listHolders(view: View): readonly Node[] {
  const managers = listManagers(view).filter(isReady);
  if (managers.length >= copiesMin) return managers;
  const workers = [...view.table("nodes").all()].filter(
    (node) =>
      node.manager === null &&
      isReady(node) &&
      !isBlocked(node) &&
      hasLevel(node, featureLevels.projects),
  );
  return [...managers, ...workers.sort((a, b) => (a.id < b.id ? -1 : 1)).slice(0, workersMax)];
}

export interface HolderPlan {
  /** The nodes to ask, in order, until `count` of them hold the image. A manager is first. */
  readonly candidates: readonly Node[];
  readonly count: number;
}

/** `preferred` are the IDs of the nodes that get the image fastest, best first. */
export function planHolders(view: View, preferred: readonly string[]): HolderPlan {
  const place = ({ id }: Node) =>
    preferred.includes(id) ? preferred.indexOf(id) : preferred.length;
  const candidates = listHolders(view).toSorted(
    (a, b) =>
      Number(a.manager === null) - Number(b.manager === null) ||
      Number(isBlocked(a)) - Number(isBlocked(b)) ||
      place(a) - place(b),
  );
  return { candidates, count: Math.min(copiesMin, candidates.length) };
}

export function listManagers(view: View): readonly Node[] {
  return [...view.table("nodes").by("manager", "yes")];
}

function listAllowed(view: View, user: UserSpec | null): readonly Node[] {
  const nodes = [...view.table("nodes").all()];
  if (user === null || mayUseManagers(user, view)) return nodes;
  return nodes.filter(({ role }) => role === "worker");
}

/** The state of a node is unknown for a moment after an election. */
function isReady({ state }: Node): boolean {
  return state === "ready" || state === "unknown";
}

function getArchitecture({ description }: Node): string {
  const architecture = description?.architecture ?? "";
  return normalizePlatform({ os: "linux", architecture, variant: "" }).architecture;
}

/** FNV-1a. */
function scramble(text: string): number {
  let hash = 0x811c9dc5;
  for (const character of text) hash = Math.imul(hash ^ character.charCodeAt(0), 0x01000193);
  return hash >>> 0;
}
