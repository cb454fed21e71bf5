/** The checks that `shoal swarm create --restore` makes before it changes a server. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { loadImages, readRestore } from "../../features/swarm-backups/cli/restore.ts";
import {
  describeRequest,
  type RestorePlan,
  type Survey,
  type SurveyRequest,
} from "../../features/swarm-backups/model/plan.ts";
import { parseRepositoryFile } from "../../features/volumes/model/backup-repository.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import {
  type CheckedPlan,
  connectionTo,
  findFirstManager,
  type Installation,
  onEach,
} from "../../tools/install/check.ts";
import type { PlannedServer, Remark } from "../../tools/install/plan.ts";
import {
  type Holdings,
  holdingsScript,
  parseHoldings,
  surveyScript,
} from "../../tools/install/restore-scripts.ts";
import type { Flags } from "../flag.ts";

/** The survey reads all backed-up data. restic is ended if it makes no progress for 5 minutes. */
const surveyTimeoutMs: number = 24 * 3_600_000;
const progressIntervalMs = 30_000;

export interface RestoreRequest extends Omit<SurveyRequest, "servers"> {
  /** The path of the repository, or null if it is not a directory. */
  readonly directory: string | null;
  /** Describes a value of the file that a shell reads differently. */
  readonly ambiguity: string | null;
}

export interface CheckedRestore {
  readonly plan: RestorePlan | null;
  readonly problems: readonly Remark[];
  readonly warnings: readonly Remark[];
}

/** Returns null without `--restore`. */
export async function readRestoreFlags(flags: Flags): Promise<RestoreRequest | null> {
  const path = flags.text("restore");
  if (path === null) {
    const name = ["at", "without", "drill"].find((one) => flags.has(one));
    if (name === undefined) return null;
    throw failure("invalid", `--${name} needs --restore FILE`);
  }
  const conflict = ["install-only", "default-addr-pool"].find((name) => flags.has(name));
  if (conflict !== undefined) {
    throw failure(
      "invalid",
      `conflicting options: --restore brings back a swarm with its settings, so --${conflict} cannot be used`,
    );
  }
  const content = await readFile(path).catch((error: unknown) => {
    throw failure("invalid", `reading the repository's file: ${errorMessage(error)}`, error);
  });
  const advice =
    content.subarray(0, 18).toString() === "shoal swarm backup"
      ? ' (restore such a file with "shoal swarm restore")'
      : "";
  const { repository, ambiguity } = parseRepositoryFile(
    `${path} does not describe a restic repository${advice}`,
    content,
  );
  const list = (name: string) => flags.list(name).flatMap((text) => text.split(","));
  const invalid = list("at").find((id) => !/^[0-9a-f]{8,64}$/.test(id));
  if (invalid !== undefined) {
    throw failure(
      "invalid",
      `invalid value ${JSON.stringify(invalid)} for --at: use at least 8 digits of a snapshot's ID, as "restic snapshots" lists them`,
    );
  }
  const { location } = repository;
  return {
    file: content.toString("base64"),
    at: list("at"),
    without: list("without"),
    ambiguity,
    isDrill: flags.isEnabled("drill"),
    directory: location.kind === "directory" ? location.path : null,
  };
}

/** `scratch` is a private directory of this computer. */
export async function checkRestore(
  installation: Installation,
  { servers, swarm }: CheckedPlan,
  request: RestoreRequest,
  scratch: string,
): Promise<CheckedRestore> {
  const problems: Remark[] = [];
  const first = findFirstManager(servers);
  const holdings = await onEach(servers, problems, async (server) => {
    const { run } = connectionTo(installation, server);
    return parseHoldings(await run("Examining the disk", holdingsScript(request.directory)));
  });
  if (problems.length > 0) return { plan: null, problems, warnings: [] };
  for (const [index, server] of servers.entries()) {
    const texts = findServerProblems(
      server,
      holdings[index] as Holdings,
      server === first ? request : null,
    );
    problems.push(...texts.map((text) => ({ server: server.name, text })));
  }
  if (swarm !== null) {
    const [plan = null] = await onEach([first], problems, () =>
      findBegunRestore(installation, first, request),
    );
    return { plan: plan && withoutAbsentServers(plan, servers), problems, warnings: [] };
  }
  if (problems.length > 0) return { plan: null, problems, warnings: [] };

  const targets = servers.map(({ facts: { hostname }, address, role }, index) => {
    const { freeBytes, reachesRepository } = holdings[index] as Holdings;
    return { hostname, address, role, freeBytes, reachesRepository };
  });
  const [survey] = await onEach([first], problems, () =>
    runSurvey(
      installation,
      first,
      { ...request, servers: targets, mayChangeRoles: installation.managers === null },
      scratch,
    ),
  );
  const general = (texts: readonly string[] = []) => texts.map((text) => ({ server: null, text }));
  const hint =
    survey?.plan === null && request.ambiguity !== null
      ? [`In the repository's file, ${request.ambiguity}.`]
      : [];
  return {
    plan: survey?.plan ?? null,
    problems: [...problems, ...general(survey?.problems)],
    warnings: general([...hint, ...(survey?.warnings ?? [])]),
  };
}

/** Returns the servers with the roles that the restore has chosen. */
export function withRestoredRoles(
  { managers }: Installation,
  plan: CheckedPlan,
  restorePlan: RestorePlan | null,
): CheckedPlan {
  if (restorePlan?.hasOneManager !== true || managers !== null) return plan;
  const servers = plan.servers.map(
    (one): PlannedServer => (one.step === "join" ? { ...one, role: "worker" } : one),
  );
  return { ...plan, servers };
}

/**
 * Gives a second manager the images, so that the loss of the first one takes none away. Returns
 * warnings, because the swarm runs without these copies.
 */
export async function copyImages(
  installation: Installation,
  { servers }: CheckedPlan,
  { file, plan }: { readonly file: string; readonly plan: RestorePlan },
): Promise<readonly Remark[]> {
  const first = findFirstManager(servers);
  const second = servers.find((one) => one.role === "manager" && one !== first);
  if (second === undefined || plan.isDrill) return [];
  const [server, failures] = [connectionTo(installation, second), [] as Remark[]];
  const report = (line: string) => installation.report(server, line);
  await onEach([second], failures, () => loadImages(server.api, file, plan, report));
  const consequence = `Some images may be only on ${first.facts.hostname}.`;
  return failures.map((one) => ({ ...one, text: `${one.text}\n    ${consequence}` }));
}

/** A repeated command may name a new server in place of one that has failed. */
function withoutAbsentServers(plan: RestorePlan, servers: readonly PlannedServer[]): RestorePlan {
  const rename = <T extends { readonly hostname: string | null }>(item: T): T =>
    item.hostname === null || servers.some(({ facts }) => facts.hostname === item.hostname)
      ? item
      : { ...item, hostname: "another server" };
  return { ...plan, volumes: plan.volumes.map(rename), nodeLabels: plan.nodeLabels.map(rename) };
}

/** `request` is set for the server that reads the swarm's state. */
function findServerProblems(
  { membership, facts, install }: PlannedServer,
  { data, hasRestic, reachesRepository }: Holdings,
  request: RestoreRequest | null,
): readonly string[] {
  if (membership !== null) return [];
  return [
    data.length > 0 &&
      `It holds data, such as ${data.join(", ")} in its data root, and a restore needs empty servers. Leave it out, or move the data away.`,
    !hasRestic &&
      (facts.format !== "deb" || install === null) &&
      'It lacks restic. Install it, on the Red Hat family with "dnf install epel-release" and "dnf install restic".',
    request !== null &&
      !reachesRepository &&
      `It has no repository at ${request.directory}. Mount or copy the repository there on every server, or correct RESTIC_REPOSITORY.`,
  ].filter((text) => text !== false);
}

/** Servers that hold a swarm are refused, unless the same command has begun to restore it. */
async function findBegunRestore(
  installation: Installation,
  first: PlannedServer,
  request: RestoreRequest,
): Promise<RestorePlan> {
  const plan = (await readRestore(connectionTo(installation, first).api))?.Plan;
  if (plan?.request === describeRequest(request)) return plan;
  const earlier =
    plan === undefined
      ? ""
      : " It was restored with another repository or other options; use the same ones to continue that restore.";
  throw failure(
    "conflict",
    `It holds a swarm, and a restore needs empty servers.${earlier} Name other servers.`,
  );
}

async function runSurvey(
  installation: Installation,
  first: PlannedServer,
  request: SurveyRequest,
  scratch: string,
): Promise<Survey> {
  const server = connectionTo(installation, first);
  const inputFile = join(scratch, "survey.json");
  await writeFile(inputFile, JSON.stringify(request), { mode: 0o600 });
  installation.report(server, "Reading all backups once, to verify them");
  const startedAt = performance.now();
  const timer = setInterval(() => {
    installation.report(
      server,
      `Still reading (${Math.round((performance.now() - startedAt) / 1_000)} s)`,
    );
  }, progressIntervalMs);
  try {
    const script = surveyScript(first.install?.format ?? null);
    const output = await server.run("Verifying the backups", script, {
      inputFile,
      timeoutMs: surveyTimeoutMs,
    });
    const line = /^shoal-survey (.*)$/m.exec(output)?.[1];
    if (line !== undefined) return JSON.parse(line);
    throw failure(
      "unavailable",
      `Its Shoal ${first.facts.version} cannot restore a swarm. Upgrade it first.`,
    );
  } finally {
    clearInterval(timer);
  }
}
