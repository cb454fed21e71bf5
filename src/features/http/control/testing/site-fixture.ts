/** A simulated site, whose proxy reports the responses of its tasks to a leader every 2 seconds. */

import { isReadyTask } from "../../../../manager/common/ready-tasks.ts";
import { startLeader } from "../../../../manager/testing/route-leader.ts";
import { testTaskSpec } from "../../../../manager/testing/rows.ts";
import { canaryShare } from "../../../../model/canary.ts";
import { defaultUpdate } from "../../../../model/defaults.ts";
import type { Service, ServiceSpec, UpdateConfig } from "../../../../model/service.ts";
import { aMount } from "../../../../model/testing/rows.ts";
import { recordRevisions } from "../../../stacks/control/service-revisions.ts";
import { noTraffic } from "../../model/traffic.ts";
import { RouteFixture, routedSpec } from "./route-fixture.ts";

const stepMs = 250;

export class SiteFixture {
  readonly swarm: RouteFixture = new RouteFixture();
  requestsPerSecond = 20;
  /** Returns whether a task of this release fails the request with this number. */
  fails: (release: number, request: number) => boolean = () => false;
  #leader: ReturnType<typeof startLeader> | undefined;
  #counts = { good: 0, errors: 0 };
  #due = 0;
  #sent = 0;
  #steps = 0;
  readonly #replicas: number;
  readonly #update: UpdateConfig;

  constructor(replicas = 2, update: Partial<UpdateConfig> = {}) {
    this.#replicas = replicas;
    this.#update = { ...defaultUpdate, ...update };
  }

  get service(): Service {
    return this.swarm.service("shop_web");
  }

  /** Deploys release 1 as revision 1, and lets it serve for two minutes. */
  async start(): Promise<this> {
    const { cluster } = this.swarm;
    cluster.plan = { ...cluster.plan, startMs: () => 1_500 };
    await this.swarm.configure({ constraints: ["node.hostname==n1"] });
    this.deploy(1);
    await cluster.clock.advance(10_000);
    this.elect();
    await this.run(120);
    return this;
  }

  elect(): void {
    this.#leader?.stop();
    this.#leader = startLeader(this.swarm.cluster, ["n1", "n2"]);
  }

  deploy(release: number, changes: Partial<ServiceSpec> = {}): void {
    const { swarm } = this;
    const group = swarm.decide({
      ...routedSpec("shop_web", "a.test:80"),
      mode: { kind: "replicated", replicas: this.#replicas },
      task: testTaskSpec({ forceUpdate: release }),
      update: this.#update,
      ...changes,
    });
    const source = { user: "root", message: "", rollbackTo: null };
    swarm.commit([
      ...group,
      ...recordRevisions(swarm.view, group, source, swarm.cluster.clock.now()),
    ]);
  }

  /** Returns the releases of the ready tasks that get requests. */
  listReleases(): readonly number[] {
    const tasks = this.swarm.cluster.running(this.service.id);
    const share = canaryShare(this.service);
    const ready = tasks.filter(
      (task) => isReadyTask(task, this.swarm.view) && share !== (task.isCanary ? 0 : 100),
    );
    return ready.map(({ spec }) => spec.forceUpdate).sort();
  }

  async run(seconds: number): Promise<void> {
    for (let ms = 0; ms < seconds * 1000; ms += stepMs) {
      await this.swarm.cluster.clock.advance(stepMs);
      const releases = this.listReleases();
      for (this.#due += (this.requestsPerSecond * stepMs) / 1000; this.#due >= 1; this.#due--) {
        const release = releases[this.#sent++ % releases.length];
        this.#counts[
          release === undefined || this.fails(release, this.#sent) ? "errors" : "good"
        ]++;
      }
      if (++this.#steps % 8 !== 0) continue;
      this.report(this.service.id, this.#counts.good, this.#counts.errors);
      this.#counts = { good: 0, errors: 0 };
    }
  }

  report(serviceId: string, good: number, errors: number, unreached = 0): void {
    const counts = { ...noTraffic, statuses: [0, good, 0, 0, errors], unreached };
    const samples = [{ route: "a.test", serviceId, isCanary: false, taskIds: [], counts }];
    this.#leader?.agent("n1").deliver({ kind: "http-traffic", samples });
  }

  /** Starts a database in the site's stack. The function that it returns makes it stop for good. */
  async addDatabase(): Promise<() => Promise<void>> {
    const task = testTaskSpec();
    const mount = aMount({ kind: "volume", source: "data", target: "/data" });
    const put = (forceUpdate: number) =>
      this.swarm.put({
        ...routedSpec("shop_db", null),
        task: { ...task, forceUpdate, container: { ...task.container, mounts: [mount] } },
      });
    await put(0);
    await this.run(20);
    return () => {
      const { cluster } = this.swarm;
      const startMs = ({ serviceName }: { serviceName: string }) =>
        serviceName === "shop_db" ? null : 1_500;
      cluster.plan = { ...cluster.plan, startMs };
      return put(1);
    };
  }
}
