/**
 * After a disaster, the operator knows only which nodes are gone. It runs the commands that alerts
 * and `shoal service explain` advise, in a random order, until every service answers again.
 */
import type { SimRandom } from "../../sim/random.ts";
import { commandName, generalize, isReading, type Operator } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { isJob, portOf, releaseOf, replicasOf, type Service, type SwarmState } from "../state.ts";
import { type Explained, hasPlaceholder, listOffers, type Offer, readOffers } from "./advice.ts";
import { checkWriters } from "./rows.ts";
import { checkData } from "./settle.ts";

/** The time in which the managers must notice that a service does not run. */
const falseHealthMsMax = 45_000;
const requestMsMax = 2_000;
const commandMsMax = 90_000;
/** A refused command may succeed after another one, so it gets further attempts. */
const attemptsMax = 3;
/** The clients go on for this long after the recovery, which shows a second writer. */
const observationMs = 8_000;
/** These commands undo or delete what a recovery has achieved. */
const undoPattern = /volume (abort|cancel|rm|adopt --copy)/;
const explanationPattern = /^shoal (alert|service) explain/;
/** The advice of these commands applies only to a node that is gone. */
const lostNodePattern = /^\S+ node (?:rm|demote|fence|update --availability drain)\b.* (\S+)$/;

export class ObedientOperator {
  readonly #operator: Operator;
  readonly #random: SimRandom;
  /** How often each command was run. One that has succeeded is not repeated. */
  readonly #attempts = new Map<string, number>();
  /** The commands that the output of the operator's own commands has advised. */
  #followUps = "";
  readonly #healthySince = new Map<string, number>();
  readonly #inboxStart: number;
  #lastCommand: string | null = null;

  /** Create it before the disaster. */
  constructor(operator: Operator, random: SimRandom) {
    this.#operator = operator;
    this.#random = random;
    this.#inboxStart = operator.site.inbox.entries.length;
    for (const { ledger } of operator.books) ledger.forgetWriters();
  }

  /** Follows the advice on a manager that has lost the others, until the swarm has a leader. */
  async regainQuorum(): Promise<void> {
    const operator = this.#operator;
    const { site } = operator;
    const since = site.now();
    for (;;) {
      const offers = [
        ...(await this.#readOffers("shoal alert explain")),
        ...site.inbox.entries.slice(this.#inboxStart).flatMap(listOffers),
      ];
      const offer = offers.find(({ line }) => / swarm /.test(line));
      if (offer !== undefined && (await this.#run(offer))) return;
      if (site.now() - since >= recoveryMs) {
        const details = await this.#read("shoal alert explain");
        throw new BrokenPromise("disasters", "no advice brings a leader back", details);
      }
      await site.sleep(5_000);
    }
  }

  /** Follows the advice until every service answers, and then judges the data. */
  async recoverServices(): Promise<void> {
    const operator = this.#operator;
    const { site } = operator;
    let deadline = site.now() + recoveryMs;
    // Some operators act on the first message, and others only when all alerts have arrived.
    await site.sleep(this.#random.pick([0, 10_000, 30_000]));
    for (;;) {
      this.#checkWriters();
      const state = await operator.look();
      const failing = await this.#listFailing(state);
      const isNoticed = [...operator.lostNodes.keys()].every(
        (node) => state.node(node)?.Status.State !== "ready",
      );
      if (failing.length === 0 && isNoticed) break;
      // An operator who is told that a service is healthy sees no reason to act.
      const offer = (await this.#isMisled(failing)) ? null : await this.#choose(failing);
      if (offer !== null) {
        await this.#run(offer);
        deadline = site.now() + recoveryMs;
      } else if (site.now() >= deadline) await this.#giveUp(failing, state);
      await site.sleep(this.#random.between(1_000, 6_000));
    }
    await site.sleep(observationMs);
    this.#checkWriters();
    const state = await operator.look();
    for (const book of operator.books) await checkData(operator, book, state);
  }

  #checkWriters(): void {
    for (const { ledger } of this.#operator.books) {
      checkWriters(ledger.writers.join("\n"), "two databases acknowledged writes by turns");
    }
  }

  /** Returns the services that differ from their specs, or do not answer through every node. */
  async #listFailing(state: SwarmState): Promise<readonly Service[]> {
    const { site, healthyNodes, lostNodes } = this.#operator;
    const isFailing = async (service: Service) => {
      if (state.findDeviation(service) !== null) return true;
      // A removed node has no name anymore, and its tasks answer until they have stopped.
      const hostnames = state.runningTasks(service).map((task) => state.hostnameOf(task));
      if (hostnames.some((name) => name === "" || lostNodes.has(name))) return true;
      const port = portOf(service);
      if (port === undefined || replicasOf(service) === 0) return false;
      const answers = await Promise.all(
        healthyNodes.map((node) => site.request(node, port, "/", requestMsMax).catch(String)),
      );
      return answers.some((answer) => answer !== releaseOf(service.Spec.TaskTemplate));
    };
    const servers = state.services.filter((service) => !isJob(service));
    const results = await Promise.all(servers.map(isFailing));
    return servers.filter((_, index) => results[index]);
  }

  /** Returns true if a failing service is reported as healthy. Throws if that lasts. */
  async #isMisled(failing: readonly Service[]): Promise<boolean> {
    const operator = this.#operator;
    const { site } = operator;
    const verdicts = await site
      .get<{ ID: string; State: string }[]>(operator.manager(), "/shoal/v1/services/health")
      .catch(() => []);
    const names = failing
      .filter(({ ID }) => verdicts.some((one) => one.ID === ID && one.State === "healthy"))
      .map(({ Spec }) => Spec.Name);
    for (const name of this.#healthySince.keys()) {
      if (!names.includes(name)) this.#healthySince.delete(name);
    }
    for (const name of names) {
      const since = this.#healthySince.get(name) ?? site.now();
      this.#healthySince.set(name, since);
      if (site.now() - since < falseHealthMsMax) continue;
      const details = await this.#read(`shoal service explain ${name}`);
      throw new BrokenPromise("disasters", "a service that is down stays healthy", details);
    }
    return names.length > 0;
  }

  /** Reads the advice, including that of the commands that it refers to, and picks a command. */
  async #choose(failing: readonly Service[]): Promise<Offer | null> {
    const explanations = failing.map(({ Spec }) => `shoal service explain ${Spec.Name}`);
    const lines = new Set(["shoal alert explain", ...explanations]);
    const advised = [...readOffers(this.#followUps)];
    for (const line of lines) {
      advised.push(...(await this.#readOffers(line)));
      for (const { line: next } of advised) {
        if (explanationPattern.test(next) && !hasPlaceholder(next)) lines.add(next);
      }
    }
    // A command that is advised twice counts with its largest loss.
    const byLine = advised.toSorted((a, b) => Math.sign(b.lossAfter - a.lossAfter) || 0);
    const offers = [...new Map(byLine.map((one) => [one.line, one])).values()].filter(({ line }) =>
      this.#applies(line),
    );
    // Few operators give up all data while the advice offers something else.
    const others = offers.filter(({ lossAfter }) => lossAfter > Number.NEGATIVE_INFINITY);
    const choices = others.length > 0 && this.#random.chance(900) ? others : offers;
    return choices.length === 0 ? null : this.#random.pick(choices);
  }

  /** Returns false if the condition of an advice is not true, or the command has had its chances. */
  #applies(line: string): boolean {
    if (isReading(line) || hasPlaceholder(line) || undoPattern.test(line)) return false;
    if ((this.#attempts.get(line) ?? 0) >= attemptsMax || / swarm /.test(line)) return false;
    const node = lostNodePattern.exec(line)?.[1];
    if (node === undefined) return true;
    const fate = this.#operator.lostNodes.get(node);
    return / fence /.test(line) ? fate === "destroyed" : fate !== undefined;
  }

  /** Runs a command that explains, as a program would. */
  async #readOffers(line: string): Promise<readonly Offer[]> {
    if (this.#operator.site.isEarlierBuild) return readOffers(await this.#read(line));
    const format = line.startsWith("shoal alert ") ? "json" : "health";
    const { code, out } = await this.#operator.run("root", `${line} --format ${format}`);
    const explained: readonly Explained[] = code === 0 ? [JSON.parse(out) ?? []].flat() : [];
    return explained.flatMap(listOffers);
  }

  async #read(line: string): Promise<string> {
    const { out, err } = await this.#operator.run("root", line);
    return out + err;
  }

  /** Runs an advised command, and confirms it if that is needed. Returns true on success. */
  async #run({ line, lossAfter }: Offer): Promise<boolean> {
    const operator = this.#operator;
    const run = (command: string) => operator.run("root", command, { timeoutMs: commandMsMax });
    let outcome = await run(line.replace(/^\S+ service (update|rollback|scale)/, "$& -d"));
    if (outcome.code !== 0 && line === "shoal swarm recover") outcome = await run(`${line} --yes`);
    const isDone = outcome.code === 0;
    this.#attempts.set(line, isDone ? attemptsMax : (this.#attempts.get(line) ?? 0) + 1);
    this.#followUps = outcome.out + outcome.err;
    if (!isDone) return false;
    this.#lastCommand = line;
    const named = operator.books.filter(({ volume }) => line.split(" ").includes(volume));
    for (const { ledger } of lossAfter === Number.POSITIVE_INFINITY ? [] : named) {
      ledger.allowLoss(lossAfter, operator.site.now());
    }
    return true;
  }

  async #giveUp([service]: readonly Service[], state: SwarmState): Promise<never> {
    if (service === undefined) throw new BrokenPromise("disasters", "a lost node stays ready");
    const explanation = await this.#read(`shoal service explain ${service.Spec.Name}`);
    const error = state.tasks.findLast((task) => task.ServiceID === service.ID && task.Status.Err);
    const summary = `the advice does not bring a service back: ${generalize(error?.Status.Err ?? "it does not answer")}`;
    const last = `The last command was "${commandName(this.#lastCommand ?? "none")}".`;
    throw new BrokenPromise(
      "disasters",
      summary,
      [last, explanation, state.describe(service)].join("\n"),
    );
  }
}
