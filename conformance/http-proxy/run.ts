/** Starts the proxies once, and runs and judges the cases of a range of seeds. */
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { isBystanderServed } from "./bystander.ts";
import { runClient } from "./clients.ts";
import { compare, isComparable } from "./compare.ts";
import { type Case, generate } from "./generate.ts";
import { explainDifference, explainViolation } from "./intended.ts";
import { checkRecords, judge, type Observation, type Violation } from "./judge.ts";
import { laneCount, setups, type Target } from "./layout.ts";
import { Peers } from "./peers.ts";
import { ShoalProxy } from "./shoal.ts";
import { Tasks, type Visit } from "./tasks.ts";

/** The cases whose routes exist at the same time. */
const batchSize = 500;
/** The counters are read well before they expire. */
const collectMs = 2_000;
/** Only a line or a count that is lost takes this long after the last case of its batch. */
const recordsMsMax = 5_000;

export interface Options {
  readonly seed: number;
  readonly seeds: number;
  readonly haproxy: string;
  readonly checkout: string;
  /** If true, nginx and Traefik are left out. */
  readonly isAlone: boolean;
  /** Ends the run after the cases in progress. */
  readonly signal: AbortSignal;
}

export interface Finding extends Violation {
  /** The reason why it is no failure. */
  readonly excuse: string | undefined;
}

export interface Verdict {
  readonly plan: Case;
  /** Shoal's comes first. */
  readonly observations: readonly Observation[];
  readonly findings: readonly Finding[];
}

interface Outcome {
  readonly proxy: ShoalProxy;
  readonly ours: Observation;
  readonly theirs: readonly Observation[];
  readonly isBystanderServed: boolean;
}

export async function* runSeeds(options: Options): AsyncIterable<Verdict> {
  const { seed, seeds, haproxy, checkout } = options;
  const isOld = /version 2\.[67]\b/.test(execFileSync(haproxy, ["-v"], { encoding: "utf8" }));
  const [tasks, peers] = [new Tasks(), new Peers()];
  const proxies: ShoalProxy[] = [];
  try {
    for (const setup of setups) {
      const proxy = await ShoalProxy.load(setup, checkout, haproxy);
      proxies.push(proxy);
      await proxy.start(tasks);
    }
    if (!options.isAlone) await peers.start((pool) => proxies[0]?.listTasks(pool) ?? []);
    for (let done = 0; done < seeds; done += batchSize) {
      const length = Math.min(batchSize, seeds - done);
      const plans = Array.from({ length }, (_, index) => generate(seed + done + index));
      const outcomes = await runBatch(plans, proxies, peers, tasks, options.signal);
      yield* outcomes.map((outcome) => decide(outcome, isOld));
    }
  } finally {
    await peers.stop();
    for (const proxy of proxies) await proxy.stop();
    tasks.closeConnections();
  }
}

async function runBatch(
  plans: readonly Case[],
  proxies: readonly ShoalProxy[],
  peers: Peers,
  tasks: Tasks,
  signal: AbortSignal,
): Promise<Outcome[]> {
  tasks.visits.clear();
  for (const proxy of proxies)
    await proxy.serve(plans.filter(({ setup }) => setup === proxy.setup));
  const observe = async (plan: Case, target: Target): Promise<Observation> => {
    const id = `${target.name}-${plan.seed}`;
    const visit: Visit = { id, plan, arrivals: [], leave() {}, release() {} };
    tasks.visits.set(visit.id, visit);
    return { plan, arrivals: visit.arrivals, ...(await runClient(visit, target)) };
  };
  const outcomes: Outcome[] = [];
  const runLane = async (_: unknown, lane: number) => {
    for (const plan of plans.filter(({ seed }) => seed % laneCount === lane)) {
      signal.throwIfAborted();
      const proxy = proxies[setups.indexOf(plan.setup)] as ShoalProxy;
      const { target } = proxy;
      const [ours, isServed] = await Promise.all([
        observe(plan, target),
        isBystanderServed(target),
      ]);
      const theirs: Observation[] = [];
      for (const peer of isComparable(plan) ? peers.listTargets(plan.setup) : []) {
        theirs.push(await observe(plan, peer));
      }
      outcomes.push({ proxy, ours, theirs, isBystanderServed: isServed });
    }
  };
  const collect = () => Promise.all(proxies.map((proxy) => proxy.collect()));
  const lanes = Promise.all(Array.from({ length: laneCount }, runLane));
  while (!(await Promise.race([lanes, sleep(collectMs, false, { ref: false })]))) await collect();
  for (const visit of tasks.visits.values()) visit.release();
  const isRecorded = ({ proxy, ours }: Outcome) =>
    [...checkRecords(ours, proxy.getRecords(ours.plan.host))].length === 0;
  // Rounds are counted instead of time, so that a machine that pauses does not use up the wait.
  for (let waitedMs = 0; waitedMs < recordsMsMax; waitedMs += 100) {
    await sleep(100);
    await collect();
    if (outcomes.every(isRecorded)) break;
  }
  return outcomes.toSorted((a, b) => a.ours.plan.seed - b.ours.plan.seed);
}

function decide({ proxy, ours, theirs, isBystanderServed }: Outcome, isOld: boolean): Verdict {
  const { plan } = ours;
  const violations = judge(ours, proxy.getRecords(plan.host));
  if (!isBystanderServed)
    violations.push({ rule: "bystander", text: "another site did not answer" });
  const findings = [
    ...violations.map((found) => ({ ...found, excuse: explainViolation(found, ours, isOld) })),
    ...compare(ours, theirs).map((found) => ({
      ...found,
      excuse: explainDifference(found, plan) ?? explainViolation(found, ours, isOld),
    })),
  ];
  return { plan, observations: [ours, ...theirs], findings };
}

/** Returns the failures of a case with the command that repeats it, or null if it has none. */
export function describeFailures({ plan, findings }: Verdict, options: Options): string | null {
  const failures = findings.filter(({ excuse }) => excuse === undefined);
  if (failures.length === 0) return null;
  const { seed, client, method, visitor, authority, path, front, body } = plan;
  const parts = [
    `${client}${plan.isReused ? " (reused)" : ""} ${method} ${visitor.scheme}://${authority}${path}`,
    `${body.bytes} bytes${body.hasLength || body.bytes === 0 ? "" : " without a length"}`,
    `front ${front.form}${front.preamble ? ` with PROXY v${front.preamble.version}` : ""}${front.isTls ? " by TLS" : ""}`,
    `task ${plan.behavior}`,
  ];
  const checkout = options.checkout === "." ? "" : ` --checkout ${options.checkout}`;
  return [
    `Seed ${seed}: ${parts.join(", ")}`,
    ...failures.map(({ rule, text }) => `  ${rule}: ${text}`),
    `  node conformance/http-proxy/main.ts --seed ${seed} --seeds 1 --haproxy ${options.haproxy}${checkout}`,
  ].join("\n");
}
