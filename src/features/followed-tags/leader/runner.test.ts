/** Followed tags, with the real controllers and a registry that is a map. */
import { afterEach, expect, test } from "vitest";
import { createStoreAccess } from "../../../daemon/backend/store-changes.ts";
import type { LocalNetworks } from "../../../daemon/common/local-networks.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import { swarmLabelWarnings } from "../../../manager/label-warnings.ts";
import type { Manager } from "../../../manager/manager.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { insertRow } from "../../../store/actions.ts";
import { ReleaseFixture } from "../../stacks/backend/testing/release-fixture.ts";
import { defineStack, noOptions } from "../../stacks/backend/testing/stack-fixture.ts";
import { followerName } from "../control/moves.ts";
import { lookupInterval } from "../model/followed-tag.ts";
import { followTags, type TagRequest } from "./runner.ts";

const digest = (character: string) => `sha256:${character.repeat(64)}`;
const image = (character: string) => `app:1@${digest(character)}`;
const minuteMs = 60_000;
/** The tasks of this digest crash. */
const bad = "f";
let term = new AbortController();
afterEach(() => term.abort());

class Swarm extends ReleaseFixture {
  /** Null makes lookups fail. */
  tag: string | null = "a";
  readonly lookups: TagRequest[] = [];
  readonly loggedWarnings: object[] = [];

  constructor() {
    super();
    const { plan } = this.cluster;
    this.cluster.plan = {
      ...plan,
      end: (task) =>
        task.spec.container.image === image(bad)
          ? { afterMs: 500, state: "failed" }
          : (plan.end?.(task) ?? null),
    };
    this.elect();
  }

  /** Replaces the leader, which forgets everything that is not stored. */
  elect(): void {
    term.abort();
    term = new AbortController();
    const { store, proposer, clock } = this.cluster;
    const raft = {
      propose: proposer.propose,
      linearize: async () => {},
      diskStatus: () => ({ mode: "open" }),
    };
    const swarm = { manager: () => ({ store, raft }) as unknown as Manager };
    const rights = { role: "admin", stacks: [], shares: [], ports: [], grants: [] } as const;
    void followTags({
      store,
      access: createStoreAccess(
        swarm,
        { clock, random: createTestRandom() },
        { user: { name: followerName, ...rights } },
      ),
      lookUp: async (request) => {
        this.lookups.push(request);
        if (this.tag === null) throw failure("unavailable", "the registry is down");
        return digest(this.tag);
      },
      listRegistryHosts: () => ["registry.test"],
      localNetworks: { all: () => [] } as unknown as LocalNetworks,
      clock,
      random: createTestRandom(7),
      log: { ...silentLog, warn: (fields) => void this.loggedWarnings.push(fields) },
      signal: term.signal,
    });
  }

  /** A deployment's rehearsal continues on the real event loop, so time passes in small steps. */
  async pass(minutes: number): Promise<void> {
    for (let step = 0; step < minutes * 6; step++) {
      await this.cluster.clock.advance(minuteMs / 6);
      await new Promise(setImmediate);
    }
  }

  async publish(character: string): Promise<void> {
    this.tag = character;
    await this.pass(25);
  }

  warnings(): string {
    return swarmLabelWarnings(this.cluster.store.view()).join("\n");
  }
}

const file = (labels = "") => `
services:
  web:
    image: ${image("a")}
    depends_on: {seed: {condition: service_completed_successfully}}
    deploy: {labels: {shoal.pull_policy: every_10m, ${labels}}}
  worker:
    image: ${image("a")}
    deploy: {labels: {shoal.pull_policy: weekly}}
  fixed:
    image: ${image("a")}
  seed:
    image: seed:1
    deploy: {mode: replicated-job}
`;

async function deployed(labels = ""): Promise<Swarm> {
  const swarm = new Swarm();
  await swarm.deployAtomically(file(labels));
  swarm.runs.length = 0;
  swarm.events.length = 0;
  return swarm;
}

/** Creates a service outside the stacks. */
async function createAlone(swarm: Swarm, text = file()): Promise<void> {
  const spec = defineStack(text).services.find(({ name }) => name === "st_worker") as ServiceSpec;
  const labels = { "shoal.pull_policy": "every_10m" };
  const task = { ...spec.task, networks: [] };
  await swarm.backend.services.create({ ...spec, name: "alone", labels, task });
  await swarm.settle();
}

const scaleTo = (replicas: number) => (spec: ServiceSpec) =>
  ({ ...spec, mode: { kind: "replicated", replicas } }) as const;

test.each([
  ["daily", 24 * 60 * minuteMs],
  ["weekly", 7 * 24 * 60 * minuteMs],
  ["every_1d12h", 36 * 60 * minuteMs],
  ["every_10s", 10_000],
  ["every_9s", undefined],
  ["every_1.5h", undefined],
  ["every_", undefined],
  ["always", undefined],
])("the policy %s has an interval of %s ms", (text, ms) => {
  expect(lookupInterval.parse(text)).toBe(ms);
});

test("refuses an image that has only a digest", async () => {
  const swarm = new Swarm();
  await expect(swarm.deploy(file().replaceAll("app:1@", "app@"))).rejects.toThrow(
    "no tag to follow",
  );
});

test("an unchanged tag is looked up once for each interval, and changes nothing", async () => {
  const swarm = await deployed();
  await swarm.pass(30);
  expect(swarm.lookups.map(({ tag }) => tag)).toEqual(["app:1", "app:1", "app:1"]);
  expect(swarm.events).toEqual([]);
  expect(await swarm.outcomes()).toEqual(["deployed"]);
});

test("the followers of a stack move together, with their steps, and keep their scale and edits", async () => {
  const steps = JSON.stringify([{ command: ["migrate"], image: image("a") }]);
  const swarm = await deployed(`shoal.pre_start: '${steps}'`);
  await swarm.update("st_web", (spec) => ({
    ...scaleTo(2)(spec),
    labels: { ...spec.labels, edited: "yes" },
  }));
  await swarm.publish("b");
  expect(swarm.images("st_web")).toEqual([image("b"), image("b")]);
  expect(swarm.images("st_worker")).toEqual([image("b")]);
  expect(swarm.service("st_web").spec.labels["edited"]).toBe("yes");
  expect(swarm.runs).toEqual([`st_web ${image("b")} migrate`]);
  expect(swarm.events.filter((event) => event.includes("st_fixed"))).toEqual([]);
  const history = await swarm.backend.stacks.history("st");
  expect(history).toHaveLength(2);
  expect(history[1]).toMatchObject({
    User: followerName,
    Message: `the tag app:1 has moved to ${digest("b")}`,
    Outcome: "deployed",
  });
  expect(history[1]?.Services).toHaveLength(4);
  // A publisher may also move the tag back.
  await swarm.publish("a");
  expect(swarm.images("st_worker")).toEqual([image("a")]);
});

test("a move is recorded with the digest that it has replaced", async () => {
  const swarm = await deployed();
  await swarm.pass(1);
  swarm.tag = "b";
  await swarm.pass(12);
  expect(swarm.loggedWarnings).toEqual([]);
  expect(swarm.service("st_web").followedTag?.move).toEqual({ from: digest("a"), to: digest("b") });
});

test("a digest that fails is undone and never retried, and the next one is deployed", async () => {
  const swarm = await deployed();
  await swarm.update("st_web", scaleTo(2));
  await swarm.update("st_fixed", scaleTo(3));
  await swarm.publish(bad);
  swarm.elect();
  await swarm.pass(25);
  expect(await swarm.outcomes()).toEqual(["deployed", "rolled back", "deployed"]);
  expect(swarm.images("st_web")).toEqual([image("a"), image("a")]);
  expect(swarm.images("st_fixed")).toHaveLength(3);
  expect(swarm.runs).toEqual([]);
  expect(swarm.warnings()).toContain("has failed or was rolled back");
  await swarm.publish("c");
  expect(swarm.images("st_worker")).toEqual([image("c")]);
  expect(swarm.warnings()).toBe("");
});

test.each(["the leader", "a user"])(
  "a digest of %s that a user has rolled back stays away until a user deploys it",
  async (author) => {
    const swarm = await deployed();
    const next = file().replaceAll(digest("a"), digest("b"));
    swarm.tag = "b";
    await (author === "a user" ? swarm.deployAtomically(next) : swarm.publish("b"));
    await swarm.backend.stacks.rollBack("st", null, noOptions);
    await swarm.pass(35);
    expect(swarm.images("st_web")).toEqual([image("a")]);
    await swarm.deployAtomically(next);
    await swarm.pass(15);
    expect([swarm.images("st_web"), swarm.warnings()]).toEqual([[image("b")], ""]);
  },
);

test("waits while another deployment holds its canaries", async () => {
  const swarm = await deployed();
  const held = "  fixed:\n    command: new\n    deploy: {labels: {shoal.canary: '1'}}";
  await swarm.deployAtomically(file().replace("  fixed:", held));
  await swarm.publish("b");
  expect(swarm.images("st_web")).toEqual([image("a")]);
  await swarm.backend.stacks.promote("st");
  await swarm.pass(5);
  expect(swarm.images("st_web")).toEqual([image("b")]);
});

test("frequent elections do not postpone a lookup", async () => {
  const swarm = await deployed();
  swarm.tag = "b";
  for (let count = 0; count < 12; count++) {
    swarm.elect();
    await swarm.pass(1);
    if (count < 6) expect(swarm.lookups).toEqual([]);
  }
  expect(swarm.images("st_web")).toEqual([image("b")]);
});

test("a service outside the stacks gets an ordinary update, which a rollback ends", async () => {
  const swarm = new Swarm();
  await createAlone(swarm);
  await swarm.publish("b");
  expect(swarm.images("alone")).toEqual([image("b")]);
  const { meta } = swarm.service("alone");
  const rollback = { rollback: true, registryAuthFrom: "spec" } as const;
  await swarm.backend.services.update("alone", meta.version, null, rollback);
  await swarm.pass(35);
  expect(swarm.images("alone")).toEqual([image("a")]);
});

test("a lookup that keeps failing is reported until it works", async () => {
  const swarm = await deployed();
  swarm.tag = null;
  await swarm.pass(20);
  expect(swarm.warnings()).toBe("");
  await swarm.pass(10);
  expect(swarm.warnings()).toMatch(/st_web: following the tag app:1 has failed .*registry is down/);
  await swarm.publish("a");
  expect(swarm.warnings()).toBe("");
});

test("uses the logins of the stack and the swarm, and of no other stack", async () => {
  const swarm = await deployed();
  const source = { kind: "password", username: "a", password: "b" } as const;
  for (const stack of ["", "other", "st"]) {
    await swarm.backend.registryLogins.set({ host: "docker.io", stack, source });
  }
  await swarm.pass(10);
  expect(swarm.lookups[0]?.logins.map(({ stack }) => stack)).toEqual(["st", ""]);
});

test.each([
  ["st/app", "c"],
  ["other/app", "a"],
])(
  "only a stack's own tag in the built-in registry needs no login: %s",
  async (repository, found) => {
    const swarm = new Swarm();
    const name = `registry.test/${repository}:1`;
    await swarm.deployAtomically(file().replaceAll("app:1", name));
    const row = { id: "1", repository, digest: digest("c"), tags: ["1"], nodes: [] };
    swarm.cluster.proposer.commit([insertRow("hostedManifests", row)]);
    await swarm.pass(15);
    expect(swarm.images("st_web")).toEqual([`${name}@${digest(found)}`]);
  },
);

test("sets no timer without a follower", async () => {
  const { cluster } = new Swarm();
  await cluster.clock.advance(minuteMs);
  const { pending } = cluster.clock;
  term.abort();
  expect(cluster.clock.pending).toBe(pending);
});
