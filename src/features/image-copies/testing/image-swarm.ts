/** A swarm for tests of the leader's keeper. Its nodes have their images in memory. */

import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { allocatorController } from "../../../manager/allocator/allocator.ts";
import { orchestratorControllers } from "../../../manager/orchestrator/controllers.ts";
import { placementController } from "../../../manager/placement/placement.ts";
import {
  type ClusterFixture,
  createClusterFixture,
} from "../../../manager/testing/cluster-fixture.ts";
import {
  testDescription,
  testNode,
  testServiceSpec,
  testTaskSpec,
} from "../../../manager/testing/rows.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import type { Node, NodeDescription } from "../../../model/node.ts";
import { insertRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";
import { keepImageCopies } from "../leader/keeper.ts";
import type { ImageNodes } from "../leader/survey.ts";
import type { SurveyedImage } from "../model/image-copies.ts";

export function toImageId(digit: number): string {
  return `sha256:${String(digit).repeat(64)}`;
}

export class ImageSwarm {
  readonly fixture: ClusterFixture = createClusterFixture(orchestratorControllers, 1, 5, [
    allocatorController,
    placementController,
  ]);
  /** The images of each node, by their references. */
  readonly stores: Map<string, Map<string, SurveyedImage>> = new Map();
  /** The error with which a node refuses every copy. */
  readonly refusals: Map<string, string> = new Map();
  /** Each request, as `survey NODE` or `copy REFERENCE NODE`. */
  readonly requests: string[] = [];
  /** A copy ends when this has resolved. */
  transfer: Promise<void> = Promise.resolve();
  #term = new AbortController();

  constructor(...nodeIds: readonly string[]) {
    for (const id of nodeIds) this.addNode(id);
    this.elect();
  }

  view(): View {
    return this.fixture.store.view();
  }

  /** A node whose ID begins with `m` is a manager. */
  addNode(id: string, settings: Partial<NodeDescription> = {}): void {
    const manager = id.startsWith("m") ? { raftId: id, address: `${id}:2377` } : null;
    const description = testDescription({ hostname: id, featureLevel: currentLevel, ...settings });
    const row = testNode(id, { manager, description, clusterAddress: `${id}:2377` });
    this.stores.set(id, new Map());
    this.fixture.proposer.commit([insertRow("nodes", row)]);
  }

  /** Ends the term of the leader, and starts one that remembers nothing. */
  elect(): void {
    this.#term.abort();
    this.#term = new AbortController();
    const { store, proposer, clock } = this.fixture;
    const { signal } = this.#term;
    const edges = { nodes: this.#nodes, run: runToCompletion, log: silentLog };
    void keepImageCopies({ ...edges, store, proposer, clock, signal });
  }

  put(nodeId: string, reference: string, fields: Partial<SurveyedImage> = {}): void {
    const id = reference.split("@")[1] ?? toImageId(9);
    const image = { id, createdAt: 1, isOwn: true, keys: [], naming: null, ...fields };
    this.stores.get(nodeId)?.set(reference, image);
  }

  /** Creates or updates the service `web`. */
  deploy(image: string, constraints: readonly string[] = []): void {
    const base = testTaskSpec();
    const placement = { spreadOver: [], maxReplicas: 0, platforms: [], constraints };
    const task = { ...base, container: { ...base.container, image }, placement };
    const spec = testServiceSpec({ name: "web", mode: { kind: "replicated", replicas: 1 }, task });
    if (this.view().table("services").get("web")) this.fixture.updateService("web", spec);
    else this.fixture.createService("web", spec);
  }

  listHolders(reference: string): readonly string[] {
    return [...this.stores].flatMap(([id, images]) => (images.has(reference) ? id : []));
  }

  listCopies(): readonly string[] {
    return this.requests.filter((request) => request.startsWith("copy"));
  }

  readonly #nodes: ImageNodes = {
    survey: async (node, references) => {
      this.requests.push(`survey ${node.id}`);
      const images = this.#reach(node);
      return references.map((reference) => images.get(reference) ?? null);
    },
    copy: async (node, { reference, imageId, keys, naming, namedAt }) => {
      this.requests.push(`copy ${reference} ${node.id}`);
      await this.transfer;
      this.#reach(node);
      const refusal = this.refusals.get(node.id);
      if (refusal !== undefined) throw failure("unavailable", refusal);
      this.put(node.id, reference, {
        id: imageId,
        keys,
        naming: naming && "copy",
        ...(namedAt !== undefined && { namedAt }),
      });
    },
  };

  #reach({ id }: Node): Map<string, SurveyedImage> {
    const images = this.stores.get(id);
    if (images !== undefined && !this.fixture.offlineNodes.has(id)) return images;
    throw failure("unavailable", "it does not respond");
  }
}
