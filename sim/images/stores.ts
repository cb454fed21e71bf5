/**
 * The image stores of the `images` scenario. Every node collects garbage all the time with the
 * production rules, over slow links and disks. No image of a revision may lose its last copy.
 */
import { readImageNeeds } from "../../src/image/collection/image-needs.ts";
import { RemovalClaims } from "../../src/image/collection/removal-claims.ts";
import { planImageRemovals } from "../../src/image/collection/removal-plan.ts";
import { sleep } from "../../src/lib/clock.ts";
import { ShoalError } from "../../src/lib/errors.ts";
import { runToCompletion } from "../../src/lib/steps.ts";
import type { StoredImage } from "../../src/specs/image/collectable-images.ts";
import type { ImageNeed } from "../../src/wire/used-images.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../machine.ts";
import type { SimRandom } from "../random.ts";
import type { Process } from "../world.ts";

const requestTimeoutMs = 3_000;
const removalMsMax = 200;
/** Some removals are so slow that nodes can change their roles meanwhile. */
const stallPerMille = 500;
const stallMs = 12_000;

interface ImageStore {
  readonly images: Map<string, StoredImage>;
  claims: RemovalClaims;
  /** The daemon that is collecting garbage. */
  collector: Process | null;
}

export function imageReference(id: string): string {
  return `app@${id}`;
}

export class ImageStores {
  /** The number of copies that were removed while a revision needed the image. */
  releasedCopies = 0;
  /** A worker that is slow to remove its copy, and the node that has promised to keep the other. */
  stall: { readonly worker: Machine; readonly keeper: Machine; readonly until: number } | null =
    null;
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  readonly #stores = new Map<Machine, ImageStore>();
  /** The node that removed the last copy, by image reference. */
  readonly #lost = new Map<string, string>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("image stores");
    for (const machine of cluster.machines) {
      this.#stores.set(machine, {
        images: new Map(),
        claims: new RemovalClaims(),
        collector: null,
      });
    }
  }

  /** Adds an image, or replaces its record. A busy image is reserved for a deployment. */
  put(machine: Machine, id: string, isBusy: boolean): void {
    const { images, claims } = this.#getStore(machine);
    claims.withdraw(id);
    images.set(id, {
      id,
      name: id,
      keys: [id],
      origin: "fetched",
      hasTag: false,
      isBusy,
      usedAt: this.#cluster.world.now(),
      parentId: null,
      parts: new Map([[id, 1]]),
    });
  }

  /** Copies an image from a node that `machine` can reach, as for a task. */
  fetch(machine: Machine, id: string): void {
    const { machines, network } = this.#cluster;
    const canServe = (source: Machine) =>
      source.isUp && network.isReachable(machine.host, source.host) && this.#has(source, id);
    if (!this.#has(machine, id) && machines.some(canServe)) this.put(machine, id, false);
  }

  /** Starts the collector of each new daemon, and checks the invariant. */
  tick(): void {
    for (const [machine, store] of this.#stores) {
      if (machine.process === null || machine.process === store.collector) continue;
      store.collector = machine.process;
      store.claims = new RemovalClaims();
      void this.#collectForever(machine, machine.process);
    }
    this.#checkLostImages();
  }

  /** A dead process's timers never fire, which ends the loop. */
  async #collectForever(machine: Machine, process: Process): Promise<void> {
    const clock = this.#cluster.world.clock(process);
    const { images, claims } = this.#getStore(machine);
    for (;;) {
      await sleep(clock, this.#random.between(100, 3_000));
      const stored = [...images.values()];
      claims.begin(images.keys());
      const needs = await this.#askForNeeds(machine, process, new Set(images.keys()));
      const input = { images: stored, needs, isManager: machine.manager !== null, expiredAt: null };
      for (const { image, reason } of planImageRemovals(input)) {
        const isStalled = reason === "on-manager" && this.#maybeStall(machine, image.id);
        await sleep(clock, isStalled ? stallMs : this.#random.between(0, removalMsMax));
        if (!claims.take(image.id)) continue;
        images.delete(image.id);
        if (reason === "on-manager") this.releasedCopies += 1;
        if (this.#cluster.machines.some((other) => this.#has(other, image.id))) continue;
        this.#lost.set(imageReference(image.id), machine.host);
      }
      claims.end();
    }
  }

  #maybeStall(worker: Machine, id: string): boolean {
    const { machines, world } = this.#cluster;
    const [keeper, third] = machines.filter((other) => other !== worker && this.#has(other, id));
    const isStalling = this.stall !== null && world.now() < this.stall.until + stallMs;
    if (keeper === undefined || third !== undefined || isStalling) return false;
    if (!this.#random.chance(stallPerMille)) return false;
    this.stall = { worker, keeper, until: world.after(stallMs) };
    return true;
  }

  async #askForNeeds(machine: Machine, process: Process, keys: ReadonlySet<string>) {
    const { machines, world } = this.#cluster;
    const asked = machine.manager !== null ? [machine] : machines.filter((m) => m.manager !== null);
    const timeout = sleep(world.clock(process), requestTimeoutMs).then(() => null);
    const replies = await Promise.all(
      asked.map((target) => Promise.race([this.#ask(machine, target, keys), timeout])),
    );
    return replies.some((reply) => reply !== null) ? replies.flatMap((reply) => reply ?? []) : null;
  }

  async #ask(
    machine: Machine,
    target: Machine,
    keys: ReadonlySet<string>,
  ): Promise<readonly ImageNeed[] | null> {
    const { world, network } = this.#cluster;
    const deliver = async ({ process }: Machine) => {
      if (process !== null) await sleep(world.clock(process), this.#random.between(1, 500));
      return process !== null && network.isReachable(machine.host, target.host);
    };
    const keep = (reference: string) => {
      const id = reference.slice(imageReference("").length);
      this.#getStore(target).claims.withdraw(id);
      return this.#has(target, id) ? id : null;
    };
    if (!(await deliver(target)) || target.manager === null) return null;
    try {
      const promise = target === machine ? null : keep;
      const needs = await readImageNeeds(target.manager, keys, promise, runToCompletion);
      return (await deliver(machine)) ? needs : null;
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      return null;
    }
  }

  /** Reads the revisions itself, from a store that has every entry that any node has applied. */
  #checkLostImages(): void {
    const { safety, world } = this.#cluster;
    const views = this.#cluster.managers().map(({ store }) => store.view());
    const view = views.find(({ index }) => index >= safety.highestAppliedIndex);
    if (view === undefined) return;
    const specs = [
      ...[...view.table("services").all()].flatMap((row) => [
        row.spec,
        row.previousSpec ?? row.spec,
      ]),
      ...[...view.table("serviceRevisions").all()].map(({ spec }) => spec),
    ];
    for (const { name, task } of specs) {
      const host = this.#lost.get(task.container.image);
      if (host === undefined) continue;
      world.fail(`${host} removed the last copy of ${task.container.image}, which ${name} needs`);
    }
  }

  #has(machine: Machine, id: string): boolean {
    return this.#getStore(machine).images.has(id);
  }

  #getStore(machine: Machine): ImageStore {
    return this.#stores.get(machine) as ImageStore;
  }
}
