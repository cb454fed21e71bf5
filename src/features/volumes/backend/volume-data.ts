/** The operations on managed volumes that first ask a node what it has. */

import type { ManagedVolumeBackend } from "../../../backend/managed-volumes.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { requestVolume } from "../../../io/cluster/client.ts";
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { lookUp, nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { dialNode } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { VolumeProbe, VolumeRequest } from "../../../wire/volumes.ts";
import { checkVolumeRemoval, ownsStack } from "../../access/model/user.ts";
import { getVolumeStack, hostnameOf, requireVolume } from "../control/lookup.ts";
import { findListedCopies } from "../control/node-lists.ts";
import { checkLoss, notFound, planRemoval } from "../control/removal.ts";
import { storeRemovedVolume } from "../control/removed-row.ts";
import { createImageLookup, describeMissingImage } from "../control/standby-images.ts";
import { adoptKeptCopy, adoptVolume, refusal } from "../control/volumes.ts";
import { findSpareCopy } from "../model/managed-volume.ts";

/** Sends a request about a volume to a node. `operation` begins the message of an error. */
export type VolumeRequester = (
  node: Node,
  request: VolumeRequest,
  operation: string,
) => Promise<VolumeProbe>;

export interface VolumeDataOptions {
  readonly swarm: Pick<SwarmNode, "identity" | "managerOrNull" | "state">;
  readonly store: Pick<StoreAccess, "change" | "linearizedState" | "restrictedUser">;
  readonly random: Random;
  /** By default, the request goes to the node's cluster port. */
  readonly askNode?: VolumeRequester | undefined;
}

export function createVolumeDataBackend({
  swarm,
  store,
  random,
  askNode,
}: VolumeDataOptions): Pick<
  ManagedVolumeBackend,
  "adopt" | "adoptCopy" | "checkPromotion" | "findElsewhere" | "remove"
> {
  const { change, restrictedUser: user } = store;
  const isVisible = (stack: string | undefined) => user === null || ownsStack(user, stack);

  function ask(node: Node, request: VolumeRequest) {
    const verb = request.operation === "remove" ? "removing" : "looking for";
    const operation = `${verb} volume ${request.name} on ${hostnameOf(node)}`;
    if (askNode !== undefined) return askNode(node, request, operation);
    const address = dialNode(swarm.state(), node);
    return requestVolume(address, swarm.identity(), node.id, request, operation);
  }

  /** Returns null for a node of an earlier release, which checks the data after the change instead. */
  async function probe(node: Node, name: string) {
    const canAsk = hasLevel(node, featureLevels.dataSafety);
    return canAsk ? await ask(node, { operation: "probe", name }) : null;
  }

  return {
    async adopt(name, reference, isForced) {
      const { view } = await store.linearizedState();
      // The other reasons for a refusal come first.
      adoptVolume(view, name, reference, random, isForced);
      const node = lookUp(view, "nodes", reference);
      const found = await probe(node, name);
      if (found?.result === "none" || (found?.result === "empty" && found.copyId === undefined)) {
        throw refusal("adopt", name, `node ${hostnameOf(node)} has no data under this name`);
      }
      await change(name, (current) => adoptVolume(current, name, node.id, random, isForced));
    },
    async adoptCopy(name, keptName) {
      const { view } = await store.linearizedState();
      adoptKeptCopy(view, name, keptName);
      const node = lookUp(view, "nodes", requireVolume(view, keptName).nodeId ?? "");
      for (const blocked of [keptName, name]) {
        const container = (await probe(node, blocked))?.standaloneUser;
        if (container === undefined) continue;
        const reason = `container ${container} on ${hostnameOf(node)} uses ${blocked}`;
        throw refusal("adopt", name, `${reason}; stop that container`);
      }
      await change(name, (current) => adoptKeptCopy(current, name, keptName));
    },
    async checkPromotion(name) {
      const { view } = await store.linearizedState();
      const volume = requireVolume(view, name);
      const node = view.table("nodes").get(findSpareCopy(volume)?.nodeId ?? "");
      const images = [...new Set(createImageLookup(view)(name).pulls.map(({ image }) => image))];
      if (node?.state !== "ready" || images.length === 0) return [];
      const unknown = (reason: string) => [
        `it is unknown whether ${hostnameOf(node)} has the images of the tasks: ${reason}`,
      ];
      // The view cannot be read after a request to the node.
      const warnings = new Map(
        images.map((image) => [image, describeMissingImage(volume, node.id, image, view)]),
      );
      return await ask(node, { operation: "probe", name, images }).then(
        ({ missingImages }) =>
          missingImages?.flatMap((image) => warnings.get(image) ?? []) ??
          unknown("the node runs an earlier release"),
        (error: unknown) => unknown(errorMessage(error)),
      );
    },
    findElsewhere(name) {
      // The local rows are enough for advice, and a local removal must not wait for a quorum.
      const view = swarm.managerOrNull()?.store.view();
      if (view === undefined) return null;
      const managed = findVolume(view, name);
      const copies = managed
        ? [{ nodeId: managed.nodeId, stack: getVolumeStack(view, managed) }]
        : findListedCopies(view, name);
      const others = copies.filter(
        ({ nodeId, stack }) => nodeId !== swarm.state()?.nodeId && isVisible(stack),
      );
      const nodeNames = others.flatMap(({ nodeId }) =>
        nodeId === null ? [] : nodeName(view, nodeId),
      );
      return others.length === 0 ? null : { isManaged: managed !== undefined, nodeNames };
    },
    async remove(request) {
      const { name } = request;
      const { view } = await store.linearizedState();
      const managed = findVolume(view, name);
      const managedStack = managed && getVolumeStack(view, managed);
      if (managed !== undefined && !isVisible(managedStack)) throw notFound(request);
      const { volume, node } = planRemoval(view, request, isVisible);
      if (node !== undefined) {
        const found = await ask(node, { operation: "probe", name });
        const stack = volume === undefined ? found.stack : managedStack;
        if (!isVisible(stack)) throw notFound(request);
        if (user !== null) checkVolumeRemoval(user, stack);
        checkLoss(request, volume, node, found);
        await ask(node, { operation: "remove", name, copyId: found.copyId ?? null });
      }
      if (volume === undefined) return;
      await change(name, (current) => {
        const row = current.table("volumes").get(volume.id);
        return { group: row?.copyId === volume.copyId ? [storeRemovedVolume(row, current)] : [] };
      }).catch((error: unknown) => {
        // The node's own report of the removal may be committed first.
        if (!(error instanceof ShoalError) || error.code !== "not-found") throw error;
      });
    },
  };
}
