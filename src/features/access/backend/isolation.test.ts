/** Checks with generated requests that a deployer can neither change nor discover another stack. */
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { updateRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";
import { stackLabel } from "../model/user.ts";
import { type AccessFixture, openAccessFixture } from "./testing/access-fixture.ts";

const seed = Number(process.env["SHOAL_TEST_SEED"] ?? 32);
const runs = Number(process.env["ACCESS_RUNS"] ?? 40);
const tables = ["services", "networks", "secrets", "configs"] as const;

/** Prefers the first value, so that many requests are valid and get past the first check. */
const mostly = <T>(usual: T, ...others: T[]) =>
  fc.oneof({ weight: 5, arbitrary: fc.constant(usual) }, fc.constantFrom(...others));
const names = fc.oneof(
  fc.constantFrom("shop_a", "shop_b", "shop_c"),
  mostly("shop_b", "blog_a", "BLOG_A", "proxy"),
);
const references = fc.record({ name: names, form: fc.constantFrom("name", "id", "prefix") });
const requests = fc.record({
  verb: fc.constantFrom("create", "create", "update", "update", "rollback", "remove", "read"),
  table: mostly<(typeof tables)[number]>("services", ...tables).chain((table) =>
    fc.constantFrom(table, ...tables),
  ),
  target: references,
  stack: mostly<string | undefined>("shop", "blog", undefined),
  networks: fc.array(fc.oneof(references, fc.constant({ name: "proxy", form: "name" })), {
    maxLength: 1,
  }),
  secrets: fc.array(names, { maxLength: 1 }),
  port: mostly<number | null>(null, 8001, 8002, 443),
  subnet: mostly<string | null>(null, "10.0.0.0/16"),
  labels: mostly<object>(
    {},
    { "shoal.renew": "auto" },
    { "shoal.depends_on": "blog_a" },
    { "shoal.depends_on": "c" },
  ),
  data: fc.constantFrom("YQ==", "Yg=="),
});
type Request = typeof requests extends fc.Arbitrary<infer T> ? T : never;

function findRow(view: View, table: (typeof tables)[number], name: string) {
  return [...view.table(table).by("name", name.toLowerCase())][0];
}

function toReference(
  view: View,
  table: (typeof tables)[number],
  { name, form }: { name: string; form: string },
) {
  const id = findRow(view, table, name)?.id;
  return form === "name" || id === undefined ? name : form === "id" ? id : id.slice(0, 2);
}

function toHttp(view: View, request: Request): [string, string, object?] {
  const { verb, table, target, stack, port, subnet } = request;
  const path = `/${table}/${toReference(view, table, target)}`;
  if (verb === "read") return ["GET", `${path}?verbose=1`];
  if (verb === "remove") return ["DELETE", path];
  const file = { Name: "f", UID: "0", GID: "0", Mode: 256 };
  const Secrets = request.secrets.map((name) => ({
    SecretName: name,
    SecretID: findRow(view, "secrets", name)?.id ?? "missing",
    File: file,
  }));
  const fields = {
    services: {
      TaskTemplate: {
        ContainerSpec: { Image: "busybox", Secrets },
        Networks: request.networks.map((network) => ({
          Target: toReference(view, "networks", network),
        })),
      },
      EndpointSpec: { Ports: port === null ? [] : [{ TargetPort: 80, PublishedPort: port }] },
    },
    networks: { Driver: "overlay", IPAM: { Config: subnet === null ? [] : [{ Subnet: subnet }] } },
    secrets: { Data: request.data },
    configs: { Data: request.data },
  }[table];
  const body = { Name: target.name, Labels: { ...request.labels, [stackLabel]: stack }, ...fields };
  if (verb === "create" || table === "networks") return ["POST", `/${table}/create`, body];
  const version = findRow(view, table, target.name)?.meta.version ?? 1;
  const rollback = verb === "rollback" ? "&rollback=previous" : "";
  return ["POST", `${path}/update?version=${version}${rollback}`, body];
}

/** Returns the rows outside the user's stack. Attaching a service changes a network's version only. */
function listForeignRows(view: View): unknown[] {
  return tables.flatMap((table) =>
    [...view.table(table).all()]
      .filter(({ spec }) => spec.labels[stackLabel] !== "shop")
      .map((row) => (row.spec.name === "proxy" ? { ...row, meta: null } : row)),
  );
}

/** Makes the other stack use a secret of the user's stack, and wait for one of its services. */
function entangleStacks({ store, proposer }: AccessFixture): void {
  const service = lookUp(store.view(), "services", "blog_a");
  const secret = lookUp(store.view(), "secrets", "shop_a");
  const { spec } = service;
  const secrets = [
    { id: secret.id, name: "shop_a", file: { name: "f", uid: "0", gid: "0", mode: 0 } },
  ];
  const task = { ...spec.task, container: { ...spec.task.container, secrets } };
  const labels = { ...spec.labels, "shoal.depends_on": "shop_b" };
  proposer.commit([updateRow("services", service, { spec: { ...spec, labels, task } })]);
}

test(`no sequence of a deployer's requests changes or reveals another stack (seed ${seed})`, async () => {
  const fixture = await openAccessFixture();
  onTestFinished(() => fixture.close());
  const results = new Set<string>();
  const property = fc.property(
    fc.array(requests, { minLength: 10, maxLength: 30 }),
    async (sequence) => {
      fixture.reset();
      entangleStacks(fixture);
      const foreignRows = listForeignRows(fixture.store.view());
      const foreignIds = tables.map((table) => lookUp(fixture.store.view(), table, "blog_a").id);
      for (const request of sequence) {
        const http = toHttp(fixture.store.view(), request);
        const { status, text } = await fixture.call("deployer", ...http);
        results.add(`${request.verb} ${status < 300 ? "allowed" : "refused"}`);
        // A response may repeat what the user has sent.
        const sent = JSON.stringify(http).toLowerCase();
        for (const secret of ["blog", ...foreignIds].filter((word) => !sent.includes(word))) {
          expect(withoutOwnLabels(text)).not.toContain(secret);
        }
        expect(listForeignRows(fixture.store.view())).toEqual(foreignRows);
      }
      for (const path of [...tables, "tasks", "volumes", "containers/json", "networks/proxy"]) {
        const { text } = await fixture.call("deployer", "GET", `/${path}?verbose=1`);
        expect(withoutOwnLabels(text)).not.toMatch(new RegExp(["blog", ...foreignIds].join("|")));
      }
    },
  );
  await fc.assert(property, { seed, numRuns: runs });
  for (const verb of ["create", "update", "remove", "read"]) {
    expect([...results]).toEqual(expect.arrayContaining([`${verb} allowed`, `${verb} refused`]));
  }
}, 600_000);

function withoutOwnLabels(text: string): string {
  return text.replaceAll('"shoal.depends_on":"blog_a"', "");
}
