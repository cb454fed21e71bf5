/** The client of the `images` scenario. It deploys new images, rolls back, and changes the roles of nodes. */
import { errorMessage, ShoalError } from "../../src/lib/errors.ts";
import { commit } from "../../src/manager/control/commit.ts";
import { updateNode } from "../../src/manager/control/nodes.ts";
import {
  createService,
  rollBackService,
  updateService,
} from "../../src/manager/control/services.ts";
import { testServiceSpec, testTaskSpec } from "../../src/manager/testing/rows.ts";
import type { ActionGroup } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import type { SimManager } from "../manager-host.ts";
import type { SimRandom } from "../random.ts";
import { type ImageStores, imageReference } from "./stores.ts";

const serviceName = "app";
const roles = ["manager", "worker"] as const;
const managersMin = 2;
/** The pause in deployments after a stalled removal, so that the check still finds its revision. */
const checkMs = 2_000;

export class ImageWorkload {
  readonly #cluster: Cluster;
  readonly #stores: ImageStores;
  readonly #random: SimRandom;
  #imageCount = 0;

  constructor(cluster: Cluster, stores: ImageStores) {
    this.#cluster = cluster;
    this.#stores = stores;
    this.#random = cluster.random.fork("image workload");
  }

  /** Sends requests until the time `until`. */
  start(until: number): void {
    const { world, mix } = this.#cluster;
    const at = world.after(this.#random.between(1, 2 * mix.thinkMs));
    if (at >= until) return;
    world.schedule(at, "image client", () => {
      this.#stores.tick();
      this.#request().catch((error: unknown) => {
        if (!(error instanceof ShoalError)) world.fail(`a request failed: ${errorMessage(error)}`);
      });
      this.start(until);
    });
  }

  async #request(): Promise<void> {
    const { world, machines } = this.#cluster;
    const leader = this.#cluster.leader();
    if (leader === null) return;
    const { stall } = this.#stores;
    if (stall !== null && world.now() < stall.until + checkMs) {
      // Swap the roles of the two nodes that have an image. Random requests rarely do that in time.
      await this.#commit(leader, this.#setRole(leader, stall.worker.nodeId, "manager"));
      return await this.#commit(leader, this.#setRole(leader, stall.keeper.nodeId, "worker"));
    }
    const view = leader.store.view();
    const service = view.table("services").by("name", serviceName).next().value;
    const kind = this.#random.pick(["deploy", "deploy", "roll back", "role", "role"] as const);
    if (service === undefined || kind === "deploy") return await this.#deploy(leader);
    const id = service.spec.task.container.image.slice(imageReference("").length);
    this.#stores.fetch(this.#random.pick(machines), id);
    const group =
      kind === "role"
        ? this.#setRole(leader, this.#random.pick(machines).nodeId, this.#random.pick(roles))
        : rollBackService(view, service.id, service.meta.version, world.now()).group;
    await this.#commit(leader, group);
  }

  /** Loads an image on any node. It stays reserved unless its deployment is acknowledged. */
  async #deploy(leader: SimManager): Promise<void> {
    const { world, machines } = this.#cluster;
    this.#imageCount += 1;
    const id = `sha256:${this.#imageCount.toString(16).padStart(64, "0")}`;
    const builder = this.#random.pick(machines);
    this.#stores.put(builder, id, true);
    const task = testTaskSpec();
    const spec = testServiceSpec({
      name: serviceName,
      mode: { kind: "replicated", replicas: 1 },
      task: { ...task, container: { ...task.container, image: imageReference(id) } },
    });
    const view = leader.store.view();
    const service = view.table("services").by("name", serviceName).next().value;
    const { group } =
      service === undefined
        ? createService(view, spec, this.#random, world.now())
        : updateService(view, service.id, service.meta.version, spec, world.now());
    await this.#commit(leader, group);
    this.#stores.put(builder, id, false);
    this.#stores.fetch(this.#random.pick(machines), id);
  }

  #setRole({ store, raft }: SimManager, id: string, role: (typeof roles)[number]): ActionGroup {
    const nodes = [...store.view().table("nodes").all()];
    const node = nodes.find((candidate) => candidate.id === id);
    const managers = nodes.filter(({ spec }) => spec.role === "manager");
    if (node === undefined || node.spec.role === role) return [];
    if (role === "worker" && managers.length <= managersMin) return [];
    const spec = { ...node.spec, role };
    return updateNode(store.view(), id, node.meta.version, spec, raft.status()).group;
  }

  async #commit(leader: SimManager, group: ActionGroup): Promise<void> {
    if (group.length === 0) return;
    const { proposalId, index } = await commit(leader.raft, group, serviceName);
    this.#cluster.safety.acknowledge(proposalId, index);
  }
}
