/** The verbs that deploy stacks with an end date, remove them, and make the slips that must do no harm. */
import { stringify } from "yaml";
import type { StackJson } from "../../src/features/expiry/model/stack-json.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import { checkPermanentRows, describeRemains } from "../judges/previews.ts";
import { healAll, settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { images, memoryLimitBytes } from "../stack-file.ts";
import { injectFault } from "./faults.ts";
import { atRest, isDeployed, settled, type Turn, type Verb, when } from "./verb.ts";

const periodMs = 60_000;
const startMsMax = 60_000;
/** No team's stack has this port. */
const port = 8090;

/** A stack with a database, which exists only during one step. */
class Preview {
  readonly name: string;
  readonly volume: string;
  readonly rows: string[] = [];
  readonly #operator: Operator;
  readonly #secretPath: string;

  constructor({ operator }: Turn) {
    this.#operator = operator;
    this.name = `pr${operator.nextRelease()}`;
    this.volume = `${this.name}_data`;
    this.#secretPath = operator.site.provideFile(this.name);
  }

  /** Returns the command and the stack file. `expires` is null for a deployment without the flag. */
  describe(expires: string | null, volume: object = { labels: { "shoal.volume": "follow" } }) {
    const db = {
      image: images.server,
      command: ["/server", "database"],
      environment: { RELEASE: String(this.#operator.nextRelease()) },
      stop_grace_period: "5s",
      ports: [`${port}:80`],
      volumes: ["data:/data"],
      secrets: ["key"],
      deploy: {
        resources: { limits: { memory: String(memoryLimitBytes) } },
        labels: { "shoal.ready": "tcp://:80", "shoal.ready.interval": "300ms" },
        update_config: { monitor: "1s" },
      },
    };
    const secrets = { key: { file: this.#secretPath } };
    const flags = `--resolve-image never${expires === null ? "" : ` --expires ${expires}`}`;
    const input = stringify({ services: { db }, volumes: { data: volume }, secrets });
    return { line: `shoal stack deploy ${flags} -c - ${this.name}`, input };
  }

  /** Deploys the stack, and writes a row once its new task serves. */
  async deploy(expires: string | null, isAtomic = false): Promise<void> {
    const operator = this.#operator;
    const { line, input } = this.describe(expires);
    await outputOf(operator, "root", `${line}${isAtomic ? " --atomic" : ""}`, { input });
    const row = `${this.name}-${this.rows.length}`;
    await operator.expect(
      "recovery",
      "a preview does not start",
      async (state) => {
        const service = state.service(`${this.name}_db`);
        if (service === undefined) return "the service does not exist";
        if (state.findDeviation(service) !== null) return state.describe(service);
        const added = operator.site.request(operator.manager(), port, `/add/${row}`);
        return await added.then(() => null, String);
      },
      startMsMax,
    );
    this.rows.push(row);
  }

  async readDate(): Promise<number | null> {
    const operator = this.#operator;
    const stacks = await operator.site.get<StackJson[]>(operator.manager(), "/shoal/v1/stacks");
    const date = stacks.find(({ Name }) => Name === this.name)?.ExpiresAt;
    return date == null ? null : Date.parse(date);
  }

  /** After a fault of a clock, the leader postpones an end date by an hour. */
  async isPostponed(): Promise<boolean> {
    return ((await this.readDate()) ?? 0) > this.#operator.site.now() + 10 * periodMs;
  }

  /** Removes the stack as the Docker CLI does, and waits for its tasks to go. */
  async removePlainly(): Promise<void> {
    const operator = this.#operator;
    const id = (await operator.look()).service(`${this.name}_db`)?.ID;
    await outputOf(operator, "root", `shoal stack rm ${this.name}`);
    await operator.waitFor(({ tasks }) => tasks.every((task) => task.ServiceID !== id), startMsMax);
  }

  async remove(): Promise<void> {
    await this.#operator.must("root", `shoal stack rm --volumes ${this.name}`);
  }

  /** Waits until neither the swarm nor a healthy node has anything of the stack. */
  async expectGone(limitMs: number): Promise<void> {
    const operator = this.#operator;
    const { site } = operator;
    const findRemains = async () => {
      type Row = { readonly Name?: string; readonly Spec?: { readonly Name: string } };
      const paths = ["/services", "/secrets", "/networks", "/shoal/v1/volumes", "/shoal/v1/stacks"];
      const rows = await Promise.all(
        paths.map((path) => site.get<Row[]>(operator.manager(), path)),
      );
      const volumes = await Promise.all(
        operator.healthyNodes.map((node) => site.listVolumes(node)),
      );
      const names = rows.flat().map(({ Name, Spec }) => Name ?? Spec?.Name ?? "");
      return describeRemains(this.name, [...names, ...volumes.flat()]);
    };
    const summary = "something of a removed stack remains";
    await operator.expect("expiry", summary, () => findRemains().catch(String), limitMs);
  }

  async checkRows(): Promise<void> {
    const operator = this.#operator;
    const node = (await operator.look()).volume(this.volume)?.Node;
    const read = node ? await operator.site.readVolume(node, this.volume, "rows") : null;
    checkPermanentRows(this.rows, read?.code === 0 ? read.out : null);
  }
}

/** Runs a step on a swarm at rest, and removes what it has left of its stack. */
function withPreview(work: (turn: Turn, preview: Preview) => Promise<void>): Verb["run"] {
  return async (first) => {
    const turn = await settled(first);
    const preview = new Preview(turn);
    try {
      await work(turn, preview);
    } finally {
      await healAll(turn.operator);
      await turn.operator.run("root", `shoal stack rm --volumes ${preview.name}`);
    }
  };
}

async function expectRefusal(
  operator: Operator,
  { line, input }: { readonly line: string; readonly input: string },
  reason: RegExp,
  summary: string,
): Promise<void> {
  const { code, out, err } = await operator.run("root", line, { input });
  if (code === 0 || !reason.test(err)) throw new BrokenPromise("permanence", summary, out + err);
}

const expire: Verb = {
  name: "expire-preview",
  theme: "previews",
  weight: (situation) => atRest(situation, 0.6),
  run: withPreview(async ({ operator, random }, preview) => {
    await preview.deploy("1h", random.chance(500));
    const first = await preview.readDate();
    await preview.deploy(null);
    const second = await preview.readDate();
    confirm(first !== null && second !== null, "a deployment has lost the end date of its stack");
    await preview.deploy("1m");
    if (random.chance(300)) await preview.removePlainly();
    const state = await operator.look();
    const victim = random.pick([state.leader(), state.volume(preview.volume)?.Node, undefined]);
    if (victim) await injectFault(operator, victim, "kill");
    await operator.site.sleep(periodMs);
    await operator.look();
    if (await preview.isPostponed()) await preview.remove();
    await preview.expectGone(recoveryMs);
    await settle(operator);
    await preview.expectGone(recoveryMs);
  }),
};

const remove: Verb = {
  name: "remove-preview",
  theme: "previews",
  weight: (situation) => atRest(situation, 1),
  run: withPreview(async ({ operator, random }, preview) => {
    const expires = random.pick(["1h", null]);
    await preview.deploy(expires, random.chance(500));
    const node = (await operator.look()).volume(preview.volume)?.Node;
    if (!node || random.chance(600)) {
      await preview.remove();
      await preview.expectGone(5_000);
      return await preview.remove();
    }
    // The node returns with the old data when a new stack has taken the name.
    await injectFault(operator, node, "kill");
    const isDown = await operator.waitFor(
      (state) => state.node(node)?.Status.State === "down",
      recoveryMs,
    );
    if (isDown === null) return;
    await outputOf(operator, "root", `shoal stack rm --volumes ${preview.name}`);
    preview.rows.length = 0;
    await preview.deploy(null);
    await settle(operator);
    const findOldData = async () =>
      describeRemains(preview.name, await operator.site.listVolumes(node));
    await operator.expect("expiry", "a node has kept a removed volume", findOldData, recoveryMs);
    await preview.checkRows();
  }),
};

const keep: Verb = {
  name: "keep-preview",
  theme: "previews",
  weight: (situation) => atRest(situation, 0.6),
  run: withPreview(async ({ operator, random }, preview) => {
    await preview.deploy("1m");
    if (random.chance(500)) {
      await preview.deploy("never");
      await operator.run("root", `shoal stack rollback ${preview.name}`);
    } else {
      await preview.removePlainly();
      await preview.deploy(null);
    }
    await operator.site.sleep(periodMs + 5_000);
    await preview.checkRows();
    await preview.removePlainly();
    const summary = "a name with the volumes of a permanent stack got an end date";
    await expectRefusal(operator, preview.describe("1m"), /earlier stack/, summary);
    await preview.remove();
    await preview.checkRows();
    await outputOf(operator, "root", `shoal volume rm --force ${preview.volume}`);
  }),
};

const slip: Verb = {
  name: "slip-with-preview",
  theme: "previews",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 0.8)),
  run: withPreview(async ({ operator, book, stack }, preview) => {
    const { line, input } = preview.describe("1m");
    const onProduction = { line: line.replace(/\S+$/, stack), input };
    await expectRefusal(
      operator,
      onProduction,
      /is permanent/,
      "a permanent stack got an end date",
    );
    for (const volume of [{ name: book.volume }, { name: book.volume, external: true }]) {
      const summary = "a preview may write to the volume of a permanent stack";
      await expectRefusal(operator, preview.describe("1m", volume), /may not write/, summary);
    }
  }),
};

export const previewVerbs: readonly Verb[] = [expire, remove, keep, slip];
