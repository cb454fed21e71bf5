/**
 * The client of the `exclusive` scenario. It changes a few exclusive services in every way that
 * replaces a task, and fences the nodes that are powered off.
 */
import { nsPerMs } from "../../src/lib/clock.ts";
import { errorMessage, ShoalError } from "../../src/lib/errors.ts";
import { commit } from "../../src/manager/control/commit.ts";
import { fenceNode } from "../../src/manager/control/fence.ts";
import {
  createService,
  removeService,
  rollBackService,
  updateService,
} from "../../src/manager/control/services.ts";
import { testServiceSpec, testTaskSpec } from "../../src/manager/testing/rows.ts";
import type { ServiceSpec } from "../../src/model/service.ts";
import { updateRow } from "../../src/store/actions.ts";
import type { ActionGroup, View } from "../../src/store/types.ts";
import type { Cluster } from "../cluster.ts";
import type { SimRandom } from "../random.ts";

/** Each service has a fixed name, so that a removed service is created again under that name. */
const serviceNames = ["a", "b", "c", "d"];
/** With the longest lease, a difference in clock rates exceeds the leader's fixed margin. */
const modes = ["wait", "10s", "20s", "60s"];

export class ExclusiveWorkload {
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  #version = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("exclusive workload");
  }

  /** Sends requests until the time `until`. */
  start(until: number): void {
    const { world, mix } = this.#cluster;
    const delayMs = this.#version < serviceNames.length ? 100 : 2 * mix.thinkMs;
    const at = world.after(this.#random.between(1, delayMs));
    if (at >= until) return;
    world.schedule(at, "exclusive client", () => {
      this.#send().catch((error: unknown) => {
        if (!(error instanceof ShoalError)) world.fail(`a request failed: ${errorMessage(error)}`);
      });
      this.start(until);
    });
  }

  async #send(): Promise<void> {
    const leader = this.#cluster.leader();
    const group = leader === null ? [] : this.#decide(leader.store.view());
    if (leader === null || group.length === 0) return;
    const { proposalId, index } = await commit(leader.raft, group, "exclusive");
    this.#cluster.safety.acknowledge(proposalId, index);
  }

  #decide(view: View): ActionGroup {
    const random = this.#random;
    const now = this.#cluster.world.now();
    const services = view.table("services");
    const missing = serviceNames.find((name) => services.by("name", name).next().done === true);
    if (missing !== undefined) return createService(view, this.#spec(missing), random, now).group;
    const service = random.pick([...services.all()]);
    const { id, spec, meta } = service;
    const node = random.pick([...view.table("nodes").all()]);
    const requests: readonly (() => ActionGroup)[] = [
      () => removeService(view, id).group,
      () => updateService(view, id, meta.version, this.#spec(spec.name), now).group,
      () => rollBackService(view, id, meta.version, now).group,
      () => {
        const mode = { kind: "replicated", replicas: random.between(0, 2) } as const;
        return updateService(view, id, meta.version, { ...spec, mode }, now).group;
      },
      () => [updateRow("services", service, { isRebalancing: true })],
      () => {
        const availability = random.pick(["active", "active", "drain"] as const);
        return [updateRow("nodes", node, { spec: { ...node.spec, availability } })];
      },
      () => {
        const machine = this.#cluster.machines.find(({ powered }) => !powered);
        return machine === undefined ? [] : fenceNode(view, machine.nodeId, now).group;
      },
    ];
    return random.pick(requests)();
  }

  #spec(name: string): ServiceSpec {
    const random = this.#random;
    const mode = modes[this.#version] ?? random.pick(modes);
    this.#version += 1;
    const task = testTaskSpec({
      restart: { condition: "any", delayNs: 100 * nsPerMs, maxAttempts: 0, windowNs: 0 },
    });
    return testServiceSpec({
      name,
      labels: { "shoal.exclusive": mode },
      mode: { kind: "replicated", replicas: random.between(1, 3) },
      task: { ...task, container: { ...task.container, env: [`VERSION=${this.#version}`] } },
    });
  }
}
