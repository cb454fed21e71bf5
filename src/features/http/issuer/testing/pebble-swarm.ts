/** Swarms whose issuers use one Pebble, with a server that answers challenges as their proxies do. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import type { HttpRequest, HttpResponse } from "../../../../io/http-client/transport.ts";
import { silentLog } from "../../../../lib/log.ts";
import { createControllerLoop } from "../../../../manager/controller-loop.ts";
import { replicatedJobController } from "../../../../manager/orchestrator/jobs.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testService, testServiceSpec } from "../../../../manager/testing/rows.ts";
import type { Task } from "../../../../model/task.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import { getHttpState } from "../../control/lookup.ts";
import { IssuerFixture, respond } from "./issuer-fixture.ts";
import { Pebble } from "./pebble.ts";

export const pebble: Pebble = new Pebble();
export const http = { kind: "acme-http" } as const;
export const dns = { kind: "acme-dns", names: ["hook"] } as const;
/** The swarms whose proxies answer challenges, by host name. */
export const sites: Map<string, IssuerFixture> = new Map();
const proxy = createServer(({ headers, url = "" }, response) => {
  const fixture = sites.get(headers.host?.split(":")[0] ?? "");
  const account = fixture && getHttpState(fixture.store.view()).account;
  response.end(`${url.split("/").at(-1)}.${account?.thumbprint}`);
});
export const getProxyPort = (): number => (proxy.address() as AddressInfo).port;
export const isNewOrder = ({ url }: HttpRequest): boolean => url.endsWith("/order-plz");
export const readPayload = ({ body }: HttpRequest): ReturnType<typeof JSON.parse> =>
  JSON.parse(Buffer.from(JSON.parse(String(body)).payload, "base64url").toString());
export const problem = (status: number, type: string, headers = {}): HttpResponse =>
  respond(status, { type: `urn:ietf:params:acme:error:${type}`, detail: `${type}\n` }, headers);

export function createSwarm(...names: string[]): IssuerFixture {
  const fixture = new IssuerFixture();
  fixture.setAcme({ directory: pebble.directory, caPem: pebble.caPem });
  fixture.addEntryNode();
  for (const name of names) {
    sites.set(name, fixture);
    fixture.addHost(name, http);
  }
  return fixture;
}

/** Creates the job `hook`, and returns the variables of its runs. A null outcome never ends. */
export function addJob(
  { store, proposer, clock }: IssuerFixture,
  decide: (action: string) => "complete" | "failed" | null = () => "complete",
): readonly Record<string, string>[] {
  const runs: Record<string, string>[] = [];
  const run = async ({ id, spec, jobIteration }: Task) => {
    // The restart of a failed task never ends.
    if (jobIteration !== runs.length) return;
    const env = Object.fromEntries(spec.container.env.map((entry) => entry.split("=")));
    runs.push(env);
    const { ACME_ACTION: action = "none", ACME_RECORD: record, ACME_VALUE: value } = env;
    const change = action === "present" ? "set-txt" : "clear-txt";
    await pebble.changeDns(change, { host: `${record}.`, value });
    const [state, task] = [decide(action), store.view().table("tasks").get(id)];
    if (state === null || task === undefined) return;
    const status = { ...task.status, state, error: state === "failed" ? "exit 3" : null };
    proposer.commit([updateRow("tasks", task, { status, nodeId: "entry" })]);
  };
  store.watch(({ changes }) => {
    for (const { table, before, after } of changes) {
      if (table === "tasks" && before === null && after !== null) void run(after);
    }
  });
  const parts = { store, proposer, clock, random: createTestRandom(), log: silentLog };
  const loop = createControllerLoop({ ...parts, controllers: [replicatedJobController] });
  loop.start();
  onTestFinished(() => loop.stop());
  const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
  proposer.commit([
    insertRow("services", testService("j", testServiceSpec({ name: "hook", mode }))),
  ]);
  return runs;
}

/** Registers the hooks that start and stop the servers. */
export function usePebble(): void {
  beforeAll(async () => {
    const address = "127.0.0.1";
    await once(proxy.listen(0, address), "listening");
    await pebble.open({ address, httpPort: getProxyPort(), defaultAddress: address });
    await pebble.start();
  });
  afterAll(async () => {
    proxy.close();
    await pebble.close();
  });
}
