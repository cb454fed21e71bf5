/** Runs `shoal` against the real API, store and access control of a swarm with HTTP routes. */
import { afterAll, beforeAll, beforeEach, expect } from "vitest";
import { type CliResult, runCli } from "../../../../cli/testing/fixture-engine.ts";
import type { ClusterBackendOptions } from "../../../../daemon/backend/cluster.ts";
import { present } from "../../../../lib/assert.ts";
import { after } from "../../../../lib/clock.ts";
import { lookUp } from "../../../../manager/common/lookup.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import type { HttpProxyStatus, Node } from "../../../../model/node.ts";
import type { Service } from "../../../../model/service.ts";
import type { Labels } from "../../../../model/stored.ts";
import { aDescription, aNode, aStatus, aTask } from "../../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import {
  type AccessFixture,
  aServiceBody,
  openAccessFixture,
  type Reply,
} from "../../../access/backend/testing/access-fixture.ts";
import { stackLabel } from "../../../access/model/user.ts";
import { httpHostController } from "../../control/hosts.ts";
import { findHost } from "../../control/lookup.ts";
import { httpProxyController } from "../../control/proxy-tasks.ts";
import type { Certificate, HttpHost } from "../../model/host.ts";

export const dayMs = 86_400_000;
export const privateKey = "PRIVATE-KEY-5c1e";
export const passwordFile: string = `ana:$2y$05$${"a".repeat(53)}\n`;

export function anEntryNode(id: string, overrides: Partial<Node> = {}): Node {
  const description = aDescription({ hostname: id, featureLevel: featureLevels.http });
  return aNode(id, { description, ...overrides });
}

export class HttpFixture {
  #access: AccessFixture | undefined;
  readonly #random = createTestRandom(7);

  /** Registers the hooks that open the swarm, and reset it before each test. */
  constructor(overrides: Partial<ClusterBackendOptions> = {}) {
    beforeAll(async () => {
      this.#access = await openAccessFixture(overrides);
    });
    beforeEach(() => {
      const { store, proposer, reset } = this.access;
      reset();
      const node = lookUp(store.view(), "nodes", "w1");
      proposer.commit([updateRow("nodes", node, { description: anEntryNode("w1").description })]);
    });
    afterAll(() => this.access.close());
  }

  get access(): AccessFixture {
    return present(this.#access, "the fixture");
  }

  /** Splits a line at spaces, and removes the single quotes around a word. */
  async shoal(line: string | readonly string[], user = "root"): Promise<CliResult> {
    const args =
      typeof line === "string" ? line.split(" ").map((word) => word.replace(/^'|'$/g, "")) : line;
    return await runCli(args, { DOCKER_HOST: await this.access.listenAs(user) });
  }

  /** Runs the first command that the message advises, as an admin, and returns its output. */
  async follow(message: string): Promise<string> {
    const result = await this.shoal(/[`"]shoal ([^`"\\]+)/.exec(message)?.[1] ?? message);
    expect(result, message).toMatchObject({ code: 0 });
    return result.out;
  }

  /** `name` has the form STACK_NAME. */
  create(name: string, labels: Labels, user = "root", fields: object = {}): Promise<Reply> {
    const [stack = "", short = ""] = name.split("_");
    const body = { ...aServiceBody(stack, short), Labels: { [stackLabel]: stack, ...labels } };
    return this.access.call(user, "POST", "/services/create", { ...body, ...fields });
  }

  async createSecret(Name: string, text: string, stack?: string): Promise<void> {
    const body = { Name, Data: btoa(text), Labels: stack ? { [stackLabel]: stack } : {} };
    expect(await this.access.call("root", "POST", "/secrets/create", body)).toMatchObject({
      status: 201,
    });
  }

  service(name: string): Service {
    return lookUp(this.access.store.view(), "services", name);
  }

  /** Creates a service whose routes are served: it has a task, certificates and a proxy. */
  async serve(name: string, labels: Labels): Promise<void> {
    const reply = await this.create(name, labels);
    expect(reply.status, reply.text).toBe(201);
    const task = { serviceId: this.service(name).id, nodeId: "w1" };
    const status = aStatus({ state: "running" });
    this.access.proposer.commit([insertRow("tasks", aTask(`${name}1`, { ...task, status }))]);
    this.reconcile();
    this.setProxy("w1", { isServing: true, problem: null });
    for (const host of [...this.access.store.view().table("httpHosts").all()]) {
      if (host.certificate === null) this.setHost(host.name, { certificate: this.aCertificate() });
    }
  }

  /** Runs the controllers of host names and proxies. The network takes one more pass. */
  reconcile(): void {
    const { store, proposer, clock } = this.access;
    for (const controller of [httpHostController, httpProxyController, httpProxyController]) {
      for (const key of [...controller.keysAtStart(store.view())]) {
        const { groups } = controller.reconcile(key, store.view(), clock.now(), this.#random);
        for (const group of groups) proposer.commit(group);
      }
    }
  }

  setProxy(nodeId: string, httpProxy: HttpProxyStatus): void {
    const node = lookUp(this.access.store.view(), "nodes", nodeId);
    const description = { ...present(node.description, "a description"), httpProxy };
    this.access.proposer.commit([updateRow("nodes", node, { description })]);
  }

  host(name: string): HttpHost {
    return present(findHost(this.access.store.view(), name), name);
  }

  setHost(name: string, changes: Partial<HttpHost>): void {
    this.access.proposer.commit([updateRow("httpHosts", this.host(name), changes)]);
  }

  /** Returns a certificate with a lifetime of 90 days. */
  aCertificate(daysLeft = 80, serial = "0a"): Certificate {
    const notAfter = after(this.access.clock.now(), daysLeft * dayMs);
    return {
      chainPem: "chain",
      keyPem: privateKey,
      serial,
      issuer: "Test CA",
      notBefore: after(notAfter, -90 * dayMs),
      notAfter,
      origin: { kind: "internal" },
    };
  }
}
