/** A simulated swarm with the controllers for routes, whose services change as they do through the API. */
import { allocatorController } from "../../../../manager/allocator/allocator.ts";
import { networkRemovalController } from "../../../../manager/allocator/network-removal.ts";
import { lookUp } from "../../../../manager/common/lookup.ts";
import { createFile } from "../../../../manager/control/secrets.ts";
import {
  createService,
  removeService,
  updateService,
} from "../../../../manager/control/services.ts";
import { orchestratorControllers } from "../../../../manager/orchestrator/controllers.ts";
import { placementController } from "../../../../manager/placement/placement.ts";
import {
  type ClusterFixture,
  createClusterFixture,
} from "../../../../manager/testing/cluster-fixture.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testDescription, testServiceSpec } from "../../../../manager/testing/rows.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import type { Service, ServiceSpec } from "../../../../model/service.ts";
import type { Labels } from "../../../../model/stored.ts";
import { instant } from "../../../../model/testing/rows.ts";
import type { ActionGroup, View } from "../../../../store/types.ts";
import { sleepingDependencyController } from "../../../sleep/control/dependencies.ts";
import type { Certificate } from "../../model/host.ts";
import type { HttpSettings } from "../../model/settings.ts";
import { httpHostController } from "../hosts.ts";
import { getHttpSettings, writeHttpState } from "../lookup.ts";
import { httpProxyController } from "../proxy-tasks.ts";
import { toProxyHost } from "../routes.ts";

export const passwordLine: string = `ana:$2y$05$${"a".repeat(53)}`;

/** The part of `name` before an underscore is the service's stack. */
export function routedSpec(name: string, routes: string | null, labels: Labels = {}): ServiceSpec {
  const stack = /^(.+)_/.exec(name)?.[1];
  return testServiceSpec({
    name,
    labels: {
      ...(stack !== undefined && { "com.docker.stack.namespace": stack }),
      ...(routes !== null && { "shoal.http": routes }),
      ...labels,
    },
  });
}

export function aCertificate(origin: Certificate["origin"], notAfter = 0): Certificate {
  const validity = { notBefore: instant(0), notAfter: instant(notAfter) };
  return { chainPem: "CHAIN", keyPem: "KEY", serial: "01", issuer: "CA", ...validity, origin };
}

export class RouteFixture {
  readonly cluster: ClusterFixture;
  readonly #random = createTestRandom(2);

  constructor() {
    const controllers = [
      sleepingDependencyController,
      ...orchestratorControllers,
      ...[httpHostController, httpProxyController, allocatorController, networkRemovalController],
    ];
    this.cluster = createClusterFixture(controllers, 1, 5, [placementController]);
    for (const id of ["n1", "n2"]) this.addNode(id);
  }

  get view(): View {
    return this.cluster.store.view();
  }

  addNode(id: string, featureLevel: number = currentLevel): void {
    this.cluster.addNodes(id);
    this.cluster.setNode(id, { description: testDescription({ hostname: id, featureLevel }) });
  }

  commit(...groups: readonly ActionGroup[]): void {
    this.cluster.proposer.commit(...groups);
  }

  /** Returns the write that creates or updates the service, or throws the refusal. */
  decide(spec: ServiceSpec): ActionGroup {
    const [current] = this.view.table("services").by("name", spec.name);
    const now = this.cluster.clock.now();
    return current === undefined
      ? createService(this.view, spec, this.#random, now).group
      : updateService(this.view, current.id, current.meta.version, spec, now).group;
  }

  async put(spec: ServiceSpec): Promise<void> {
    this.commit(this.decide(spec));
    await this.settle();
  }

  async remove(name: string): Promise<void> {
    this.commit(removeService(this.view, name).group);
    await this.settle();
  }

  async configure(changes: Partial<HttpSettings>): Promise<void> {
    const settings = { ...getHttpSettings(this.view), ...changes };
    this.commit([writeHttpState(this.view, { settings })]);
    await this.settle();
  }

  addSecret(name: string, text: string): void {
    const spec = { name, labels: {}, data: btoa(text), templating: null };
    this.commit(createFile(this.view, "secrets", spec, this.#random).group);
  }

  settle(): Promise<void> {
    return this.cluster.clock.advance(2_000);
  }

  service(name: string): Service {
    return lookUp(this.view, "services", name);
  }

  /** Returns what the proxies get for a host name, as `PATH SERVICE` or `PATH KIND`. */
  listServed(host: string): readonly string[] {
    return (toProxyHost(this.view, host)?.routes ?? []).map(({ path, target }) => {
      const name =
        target.kind === "service" ? this.service(target.serviceId).spec.name : target.kind;
      return `${path || "/"} ${name}`;
    });
  }
}
