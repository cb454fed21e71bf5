/** Runs generated commands on one generated swarm. Each is predicted first, and then really run. */

import type { StackDefinition } from "../../src/backend/stacks.ts";
import type { UserSpec } from "../../src/features/access/model/user.ts";
import type { PlanJson } from "../../src/features/stacks/model/stack-plan.ts";
import { present } from "../../src/lib/assert.ts";
import { ShoalError } from "../../src/lib/errors.ts";
import type { NodeSpec } from "../../src/model/node.ts";
import type { ServiceSpec } from "../../src/model/service.ts";
import { isEquivalentSpec } from "../../src/model/spec-comparison.ts";
import type { Task } from "../../src/model/task.ts";
import { createRandom, type SimRandom } from "../random.ts";
import * as facts from "./facts.ts";
import { type Feature, findFeatures } from "./features.ts";
import { editService, generateService, zones } from "./specs.ts";
import { type Backend, Swarm } from "./swarm.ts";

export const kinds = [
  "service create",
  "service update",
  "service rollback",
  "stack deploy",
  "stack rollback",
  "drain",
  "node loss",
  "rebalance",
] as const;
export type Kind = (typeof kinds)[number];

export interface Comparison {
  readonly kind: Kind;
  readonly predicted: facts.Facts;
  readonly actual: facts.Facts;
  readonly features: readonly Feature[];
}

interface Command {
  readonly user?: UserSpec | undefined;
  predict(backend: Backend): Promise<facts.Facts>;
  run(backend: Backend): Promise<unknown>;
  /** `written` has the services whose spec the command has changed, with their new spec versions. */
  observe(change: facts.Change, written: ReadonlyMap<string, number | null>): facts.Facts;
}

/** The stack `shop` belongs to this user, and `blog` to an admin. */
const deployer: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["shop"],
  shares: [],
  ports: [],
  grants: ["priority"],
};
const signal = new AbortController().signal;
const planOptions = { showValues: true, signal };
const deployOptions = { ifUnchanged: null, message: "", file: null };

/**
 * Returns one comparison for each command. With `variation`, the nodes take random times for the
 * command at that position, and it is the last one.
 */
export async function runEpisode(
  seed: number,
  variation?: { readonly position: number; readonly seed: number },
): Promise<readonly Comparison[]> {
  const episode = new Episode(seed);
  await episode.setUp();
  const comparisons: Comparison[] = [];
  for (const [position, kind] of episode.order.entries()) {
    const command = await episode.prepare(kind, position);
    if (position === variation?.position) episode.swarm.varyTiming(variation.seed);
    comparisons.push(await episode.compare(kind, command));
    if (position === variation?.position) break;
  }
  return comparisons;
}

class Episode {
  readonly swarm: Swarm;
  readonly order: readonly Kind[];
  readonly #random: SimRandom;
  readonly #files = new Map<string, readonly ServiceSpec[]>();

  constructor(seed: number) {
    const random = createRandom(seed, "episode");
    this.#random = random;
    this.swarm = new Swarm(seed, random.pick([1, 1, 1, 1, 3]), random.between(3, 5));
    const ranks = new Map(kinds.map((kind) => [kind, random.below(1_000)]));
    const shuffled = kinds.toSorted((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0));
    this.order = ["stack deploy", "stack deploy", "stack deploy", ...shuffled];
  }

  async setUp(): Promise<void> {
    const { swarm } = this;
    await swarm.start();
    for (const { nodeId } of swarm.cluster.machines) {
      await this.#updateNode(nodeId, { labels: { zone: this.#random.pick(zones) } });
    }
  }

  /** Changes the swarm in a way that is not predicted, and then generates a command. */
  async prepare(kind: Kind, position: number): Promise<Command> {
    if (position > 1) await this.#disturb();
    const random = this.#random;
    const stack = ["shop", "blog"][position] ?? random.pick(["shop", "blog"]);
    const user = stack === "shop" ? deployer : undefined;
    const { nodeId } = random.pick(this.swarm.workers);
    switch (kind) {
      case "service create":
        return createService(generateService(random, stack, `extra${position}`));
      case "service update":
      case "service rollback":
        return this.#updateService(kind === "service rollback");
      case "stack deploy":
        return this.#deploy(stack, user, position);
      case "stack rollback":
        return planned(
          user,
          ({ stacks }) => stacks.planRollback(stack, null, planOptions),
          ({ stacks }) => stacks.rollBack(stack, null, deployOptions),
        );
      case "drain":
      case "node loss":
        return this.#loseNode(nodeId, kind === "drain");
      case "rebalance":
        await this.#restoreNodes();
        return {
          predict: async ({ placement }) => facts.predictedMoves(await placement.rebalancePlan([])),
          run: ({ placement }) => placement.rebalance([]),
          observe: facts.actualMoves,
        };
    }
  }

  async compare(kind: Kind, { user, predict, run, observe }: Command): Promise<Comparison> {
    const { swarm } = this;
    const { writeCount } = swarm;
    const predicted = await swarm.call(predict, user).catch(describeRefusal);
    if (swarm.writeCount !== writeCount)
      throw new Error(`the prediction of ${kind} has written to the swarm`);
    const [before, servicesBefore] = [new Map(swarm.tasks), swarm.services()];
    const refusal = await swarm.call(run, user).then(() => null, describeRefusal);
    if (refusal !== null) {
      const features = refusal.join().includes("quota") ? (["quota"] as const) : [];
      return { kind, predicted, actual: refusal, features };
    }
    const written = new Map<string, number | null>(
      servicesBefore.map(({ spec }) => [spec.name, null]),
    );
    for (const { id, spec, specVersion, job } of swarm.services()) {
      const old = servicesBefore.find((service) => service.id === id);
      // A plan says of an unchanged job that it runs again, and leaves out an update in progress.
      const isContinued = job !== undefined || old?.updateStatus?.state === "updating";
      const isSame = old !== undefined && isContinued && isEquivalentSpec(old.spec, spec);
      if (old?.specVersion === specVersion || isSame) written.delete(spec.name);
      else written.set(spec.name, specVersion);
    }
    await swarm.settle();
    while (await this.#promote(written)) await swarm.settle();
    const change = {
      before,
      after: new Map(swarm.tasks),
      services: swarm.services(),
    };
    const isHidden =
      user !== undefined && facts.evictedTasks(change).some((task) => !isVisible(user, task));
    return {
      kind,
      predicted: predicted.toSorted(),
      actual: observe(change, written).toSorted(),
      features: [
        ...findFeatures(change, swarm.view),
        ...(isHidden ? ["eviction hidden from a deployer" as const] : []),
      ],
    };
  }

  async #promote(written: ReadonlyMap<string, unknown>): Promise<boolean> {
    const { swarm } = this;
    const held = swarm
      .services()
      .find(({ spec, canary }) => written.has(spec.name) && canary?.phase === "holding");
    if (held !== undefined)
      await swarm.call(({ services }) => services.controlRollout(held.id, "promote"));
    return held !== undefined;
  }

  async #disturb(): Promise<void> {
    const [swarm, random] = [this.swarm, this.#random];
    const machine = random.pick(swarm.workers);
    const event = random.pick(["condition", "quota", "restore", "hold", "none", "none"]);
    if (event === "condition") machine.conditions.set(random.pick(["avoid", "block"] as const));
    if (event === "restore") await this.#restoreNodes();
    if (event === "quota") {
      const [stack, tasks] = [random.pick(["shop", "blog"]), random.between(6, 18)];
      await swarm.call(({ quotas }) => quotas.set(stack, { tasks }));
    }
    const canary = swarm.services().find(({ spec }) => "shoal.canary" in spec.labels);
    if (event === "hold" && canary !== undefined) {
      const { task } = canary.spec;
      const spec = { ...canary.spec, task: { ...task, forceUpdate: task.forceUpdate + 1 } };
      await swarm.call(update(canary.id, spec)).catch(describeRefusal);
    }
    if (event !== "none" && event !== "quota") await swarm.settle();
  }

  async #restoreNodes(): Promise<void> {
    for (const machine of this.swarm.workers) {
      machine.conditions.set(null);
      machine.start();
      await this.#updateNode(machine.nodeId, { availability: "active" });
    }
    await this.swarm.settle();
  }

  #updateNode(nodeId: string, changes: Partial<NodeSpec>): Promise<void> {
    return this.swarm.call((backend) => updateNode(backend, nodeId, changes));
  }

  #deploy(name: string, user: UserSpec | undefined, position: number): Command {
    const random = this.#random;
    const previous = this.#files.get(name) ?? [];
    const addedCount = previous.length === 0 ? random.between(2, 4) : random.pick([0, 0, 1]);
    const services = [
      ...previous
        .filter((_, index) => index === 0 || !random.chance(100))
        .map((spec) => (random.chance(500) ? editService(random, spec) : spec)),
      ...Array.from({ length: addedCount }, (_, at) =>
        generateService(random, name, `s${position}${at}`),
      ),
    ];
    this.#files.set(name, services);
    const stack: StackDefinition = {
      name,
      services,
      networks: [],
      secrets: [],
      configs: [],
      prune: true,
    };
    return planned(
      user,
      ({ stacks }) => stacks.plan(stack, planOptions),
      ({ stacks }) => stacks.deploy(stack, deployOptions),
    );
  }

  #updateService(isRollback: boolean): Command {
    const all = this.swarm.services();
    const updated = all.filter(({ previousSpec }) => previousSpec !== null);
    const { id, spec } = this.#random.pick(isRollback && updated.length > 0 ? updated : all);
    const next = isRollback ? "previous" : editService(this.#random, spec);
    return planned(
      undefined,
      ({ stacks }) => stacks.planService(id, next, planOptions),
      update(id, next),
    );
  }

  #loseNode(nodeId: string, isDrain: boolean): Command {
    const machine = present(
      this.swarm.workers.find((one) => one.nodeId === nodeId),
      "the node's machine",
    );
    return {
      predict: async ({ nodes }) =>
        facts.predictedLoss(await nodes.forecast([nodeId], signal, isDrain)),
      run: async (backend) =>
        isDrain ? await updateNode(backend, nodeId, { availability: "drain" }) : machine.powerOff(),
      observe: (change) => facts.actualLoss(change, nodeId),
    };
  }
}

function createService(spec: ServiceSpec): Command {
  return {
    predict: async ({ placement }) => facts.predictedCreation(await placement.tryService(spec)),
    run: ({ services }) => services.create(spec),
    observe: (change) => facts.actualCreation(change, spec.name),
  };
}

function planned(
  user: UserSpec | undefined,
  plan: (backend: Backend) => Promise<PlanJson>,
  run: Command["run"],
): Command {
  return {
    user,
    async predict(backend) {
      const result = await plan(backend);
      const text = JSON.stringify(result);
      if (user !== undefined && text.includes("blog_")) throw new Error(`a deployer sees ${text}`);
      return facts.predictedPlan(result);
    },
    run,
    observe: (change, written) =>
      facts.actualPlan(change, written, (task) => isVisible(user, task)),
  };
}

function update(id: string, spec: ServiceSpec | "previous"): Command["run"] {
  return async ({ services }) => {
    const { meta } = await services.get(id);
    const options = { rollback: spec === "previous", registryAuthFrom: "spec" } as const;
    return await services.update(id, meta.version, spec === "previous" ? null : spec, options);
  };
}

async function updateNode({ nodes }: Backend, id: string, changes: Partial<NodeSpec>) {
  const { meta, spec } = await nodes.get(id);
  await nodes.update(id, meta.version, { ...spec, ...changes });
}

function isVisible(user: UserSpec | undefined, task: Task): boolean {
  return user === undefined || task.serviceName.startsWith("shop_");
}

/** A plan names the service before the reason, as a deployment does. */
function describeRefusal(error: unknown): facts.Facts {
  if (!(error instanceof ShoalError)) throw error;
  return [`refused (${error.code}): ${error.message.replace(/^failed to \w+ service \S+: /, "")}`];
}
