/** Examines a repository for a restore of the whole swarm. It writes neither to it nor to a server. */
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { listDataLocations } from "../../../manager/common/data-location.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { expandVolumeNames } from "../../../manager/common/lost-data.ts";
import { decodeBackup } from "../../../membership/recovery/backup-content.ts";
import { readBackupPolicy } from "../../../model/backup-policy.ts";
import type { View } from "../../../store/types.ts";
import { findSecret } from "../../volumes/control/backups/jobs.ts";
import { findLastBackupSecret } from "../../volumes/control/backups/last-backup.ts";
import { getBackupOwner, getSwarmIdentity } from "../../volumes/control/backups/owner.ts";
import { lineageAfterRestore, relateSnapshots } from "../../volumes/model/backup-history.ts";
import { isSameSwarm } from "../../volumes/model/backup-owner.ts";
import { parseBackupRepository } from "../../volumes/model/backup-repository.ts";
import { selectSnapshot } from "../../volumes/model/backup-selection.ts";
import {
  type BackupSnapshot,
  positionOf,
  toStoredSnapshot,
} from "../../volumes/model/backup-snapshot.ts";
import { findLastBackup, type ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { findRolesWithWorkers, planLayout } from "../control/layout.ts";
import { getBackupPolicy } from "../control/lookup.ts";
import { chooseServingVersions } from "../control/serving-versions.ts";
import { offeredSnapshotsMax } from "../model/limits.ts";
import {
  describeRequest,
  type PlannedVolume,
  type RestorePlan,
  type Survey,
  type SurveyRequest,
} from "../model/plan.ts";
import {
  abbreviate,
  compareStates,
  type StateSnapshot,
  type SwarmSnapshots,
  selectState,
} from "../model/snapshots.ts";
import type { OpenRepository, SwarmRepository } from "../repository/swarm-repository.ts";

/** The number of restic processes that read at a time. */
const readersMax = 4;
const oneManagerWarning =
  'Some services can run only on workers, so only the first server becomes a manager. Three managers tolerate the loss of one, so add two servers afterward, and run "shoal node promote" with their names.';

export interface SurveyOptions {
  readonly openRepository: OpenRepository;
  /** Returns true if a node of the swarm with this root certificate answers at the address. */
  answers(address: string, rootDigest: string): Promise<boolean>;
  readonly signal: AbortSignal;
}

interface Context extends SurveyOptions {
  readonly request: SurveyRequest;
  readonly repository: SwarmRepository;
  readonly readers: Semaphore;
  readonly problems: string[];
  /** The values of `--at` and `--without` that have selected something. */
  readonly used: Set<string>;
}

/** A snapshot to verify, with the advice for the case that it is damaged. */
interface Piece {
  readonly subject: string;
  readonly id: string;
  readonly repository: SwarmRepository;
  readonly advice: string;
}

export async function surveyRepository(
  request: SurveyRequest,
  options: SurveyOptions,
): Promise<Survey> {
  const repository = options.openRepository(
    parseBackupRepository("", request.file),
    options.signal,
  );
  const [problems, used, readers] = [[] as string[], new Set<string>(), new Semaphore(readersMax)];
  const context = { ...options, request, repository, readers, problems, used };
  const all = await attempt(context, "Reading the repository failed", "", () => repository.list());
  const state = all && chooseState(all, context);
  const view = all && state && (await readView(state, all, context));
  if (all === null || state === null || view === null)
    return { plan: null, problems, warnings: [] };

  const images = listImages(state, all, context);
  const rows = [...view.table("volumes").all()].filter(({ keptFrom }) => keptFrom === undefined);
  const found = await Promise.all(
    rows.map((row) => readers.run(() => findVolume(row, view, context))),
  );
  const volumes = found.flatMap((one) => (one !== null && "piece" in one ? [one] : []));
  const imageBytes = images.reduce((sum, { planned }) => sum + planned.sizeBytes, 0);
  const withWorkers = request.mayChangeRoles ? findRolesWithWorkers(view, request.servers) : null;
  const layout = planLayout(
    view,
    withWorkers ?? request.servers,
    volumes.map(({ planned }) => planned),
    imageBytes,
  );
  const { id: clusterId, dataPathPort, spec, rootCa } = requireCluster(view);
  problems.push(...layout.problems, ...(await findSurvivors(view, context)));
  if (rootCa.keyPem === "") {
    problems.push(
      "The swarm's certificates are signed by an external CA, which a new server cannot ask.",
    );
  }
  if (problems.length === 0) problems.push(...findUnusedOptions(context));
  // This takes as long as the download, so it comes after all other checks.
  if (problems.length === 0)
    await verify(
      [...images, ...volumes].map(({ piece }) => piece),
      context,
    );
  const later = await findLaterVolumes(state, view, layout.volumes, context);
  const lost = [
    ...found.flatMap((one) => (one !== null && "reason" in one ? [one] : [])),
    ...listOrdinaryVolumes(view),
  ];
  const plan: RestorePlan = {
    request: describeRequest(request),
    clusterId,
    dataPathPort,
    hasAutolock: spec.autoLockManagers,
    isDrill: request.isDrill,
    hasOneManager: withWorkers !== null,
    state: { id: state.id, time: state.time, sizeBytes: state.sizeBytes ?? 0 },
    images: images.map(({ planned }) => planned),
    volumes: layout.volumes,
    lostVolumes: [...lost.filter(({ name }) => !later.some((one) => one.name === name)), ...later],
    nodeLabels: layout.nodeLabels,
  };
  const warnings = [
    ...(withWorkers === null ? [] : [oneManagerWarning]),
    ...layout.warnings,
    ...chooseServingVersions(view, state.time, state.time).map(({ notice }) => notice),
  ];
  return { plan, problems, warnings };
}

function chooseState({ states }: SwarmSnapshots, context: Context): StateSnapshot | null {
  const requested = findRequested(states, context);
  const selection = requested === undefined ? selectState(states) : { selected: requested };
  if ("selected" in selection) return selection.selected;
  const { choices } = selection;
  const describe = (one: StateSnapshot) => `${offer(one)} of swarm ${one.swarm.clusterId}`;
  context.problems.push(
    choices.length === 0
      ? 'The repository has no backup of a swarm. If it has only those of volumes, create a swarm without --restore, and use "shoal volume restore".'
      : `The repository has the backups of several swarms. Add ${choices
          .slice(0, 3 * offeredSnapshotsMax)
          .map(describe)
          .join(", or ")}.`,
  );
  return null;
}

function readView(
  state: StateSnapshot,
  { states }: SwarmSnapshots,
  context: Context,
): Promise<View | null> {
  const earlier = states
    .filter(
      (other) => other.swarm.clusterId === state.swarm.clusterId && compareStates(other, state) < 0,
    )
    .sort(compareStates);
  const subject = `Snapshot ${abbreviate(state.id)} of the swarm's state cannot be read`;
  return attempt(context, subject, offerEarlier(earlier, null), async () =>
    decodeBackup(await context.repository.readState(state.id), []).store.view(),
  );
}

function listImages({ uses }: StateSnapshot, all: SwarmSnapshots, context: Context) {
  const { repository, problems } = context;
  return uses.flatMap((shortId) => {
    const image = all.images.find(({ id }) => id.startsWith(shortId));
    const name = image?.reference.replace(/@.*/, "") ?? shortId;
    if (isLeftOut([shortId, name, image?.reference ?? name], context)) return [];
    const advice = `To go on without the image, add --without ${shortId}.`;
    if (image === undefined) {
      problems.push(`Snapshot ${shortId} of an image is missing from the repository. ${advice}`);
      return [];
    }
    const { id, time, sizeBytes, reference } = image;
    const planned = { id, time, sizeBytes: sizeBytes ?? 0, name: reference };
    return [{ planned, piece: { subject: `image ${name}`, id, repository, advice } }];
  });
}

type FoundVolume =
  | { readonly planned: Omit<PlannedVolume, "hostname">; readonly piece: Piece }
  | RestorePlan["lostVolumes"][number];

/** Returns null if the volume has never had data, or if a problem was reported. */
async function findVolume(
  volume: ManagedVolume,
  view: View,
  context: Context,
  isRecorded = false,
): Promise<FoundVolume | null> {
  const { name, labels, state, stack } = volume;
  const lose = (reason: string) => (state === "unplaced" ? null : { name, reason });
  if (isLeftOut([name], context)) return lose("it is left out");
  const last = findLastBackup(volume);
  if (last === null && stackExpires(view, stack))
    return lose(`stack ${stack} expires, and so has no backups`);
  // The label may be missing, or name a repository that has no snapshot of the volume yet.
  const recorded = last === null ? undefined : findLastBackupSecret(volume, view);
  const labelled = findSecret(view, readBackupPolicy(labels)?.secretName ?? "");
  const secret = isRecorded ? recorded : (labelled ?? recorded);
  if (secret === undefined) return lose("it was not backed up");
  const leaveOut = offerEarlier([], name);
  const listing = await attempt(
    context,
    `Reading the backups of volume ${name} failed`,
    leaveOut,
    async () => {
      const isSame = secret.id === findSecret(view, getBackupPolicy(view)?.secretName ?? "")?.id;
      const repository = isSame
        ? context.repository
        : context.openRepository(
            parseBackupRepository(secret.spec.name, secret.spec.data),
            context.signal,
          );
      return { repository, snapshots: await repository.listVolume(name) };
    },
  );
  if (listing === null) return null;
  const swarm = getSwarmIdentity(view);
  const related = relateSnapshots(listing.snapshots, swarm, getBackupOwner(volume, view));
  const requested = findRequested(related, context);
  const selection = selectSnapshot(related, { at: requested?.id ?? null, swarm, hasVolume: true });
  if (selection.kind === "none") {
    if (last === null) return lose("its first backup had not been made");
    if (recorded !== undefined && recorded !== secret)
      return findVolume(volume, view, context, true);
    context.problems.push(
      `The backups of volume ${name} are missing from its repository. ${leaveOut}`,
    );
    return null;
  }
  // The volume may have got other data after the swarm's state was saved.
  const newest = related.findLast(
    ({ origin }) => origin !== undefined && isSameSwarm(origin, swarm),
  );
  const isOutdated =
    selection.kind === "selected" &&
    requested === undefined &&
    newest !== undefined &&
    positionOf(newest) > positionOf(selection.snapshot);
  if (selection.kind === "ambiguous" || isOutdated) {
    const { reason, choices } =
      selection.kind === "ambiguous"
        ? selection
        : {
            reason: "its data was replaced after the swarm's last backup",
            choices: [newest ?? [], selection.snapshot].flat(),
          };
    const offers = choices.slice(0, offeredSnapshotsMax).map(offer).join(", or ");
    context.problems.push(
      `Choose the snapshot of volume ${name}, because ${reason}. Add ${offers}. ${leaveOut}`,
    );
    return null;
  }
  const { snapshot } = selection;
  const earlier = related.filter(
    (other) => positionOf(other) < positionOf(snapshot) && other.lineage === snapshot.lineage,
  );
  return {
    planned: {
      name,
      secretId: secret.id,
      snapshot: toStoredSnapshot(snapshot),
      lineage: lineageAfterRestore(snapshot),
    },
    piece: {
      subject: `volume ${name}`,
      id: snapshot.id,
      repository: listing.repository,
      advice: offerEarlier(earlier, name),
    },
  };
}

/** Returns the volumes that got their backups only after the state was saved, so that it cannot name them. */
async function findLaterVolumes(
  state: StateSnapshot,
  view: View,
  planned: readonly PlannedVolume[],
  context: Context,
): Promise<RestorePlan["lostVolumes"]> {
  if (context.problems.length > 0) return [];
  const all = await attempt(context, "Reading the repository failed", "", () =>
    context.repository.listVolumes(),
  );
  const known = new Set([...planned.map(({ name }) => name), ...context.request.without]);
  const secretName = getBackupPolicy(view)?.secretName;
  return [...(all ?? [])].flatMap(([name, snapshots]) => {
    const newest = snapshots.findLast(
      ({ origin }) => origin !== undefined && isSameSwarm(origin, state.swarm),
    );
    if (known.has(name) || newest === undefined || newest.time <= state.time) return [];
    const command = `shoal volume restore --secret ${secretName} --at ${abbreviate(newest.id)} ${name}`;
    const reason = `its backups began after the swarm's state was saved; afterward, run "${command}"`;
    return [{ name, reason }];
  });
}

function listOrdinaryVolumes(view: View): RestorePlan["lostVolumes"] {
  const names = [...view.table("services").all()].flatMap((service) =>
    listDataLocations(service, () => true, view).flatMap(([slot, { volumes }]) =>
      expandVolumeNames(volumes, service, slot),
    ),
  );
  return [...new Set(names)].map((name) => ({ name, reason: "it was not backed up" }));
}

/** Two swarms with the same services would each accept writes that the other lacks. */
async function findSurvivors(
  view: View,
  { request, answers }: Context,
): Promise<readonly string[]> {
  if (request.isDrill) return [];
  const { rootCa } = requireCluster(view);
  const probes = new Semaphore(64);
  const nodes = [...view.table("nodes").all()];
  const results = await Promise.all(
    nodes.map((node) => probes.run(() => answers(node.clusterAddress, rootCa.digest))),
  );
  const alive = nodes.filter((_, index) => results[index]);
  if (alive.length === 0) return [];
  const names = alive
    .slice(0, 10)
    .map((node) => `${node.description?.hostname} (${node.clusterAddress})`);
  const recovery = alive.some(({ manager }) => manager !== null)
    ? 'A manager is left, and has newer state. If the swarm has no leader, run "shoal swarm recover" there instead. '
    : "Their volumes may be newer than the backups. ";
  return [
    `The old swarm still answers on ${names.join(", ")}. ${recovery}To test the backups beside it, add --drill. To replace it, switch these nodes off first.`,
  ];
}

function findUnusedOptions({ request, used }: Context): readonly string[] {
  return [
    ...request.at
      .filter((id) => !used.has(id))
      .map(
        (id) =>
          `--at ${id} is not the ID of a snapshot of the swarm's state or of one of its volumes.`,
      ),
    ...request.without
      .filter((name) => !used.has(name))
      .map((name) => `--without ${name} names no managed volume and no image of the backup.`),
  ];
}

async function verify(pieces: readonly Piece[], context: Context): Promise<void> {
  await Promise.all(
    pieces.map(({ subject, id, repository, advice }) =>
      context.readers.run(() =>
        attempt(context, `Snapshot ${abbreviate(id)} of ${subject} cannot be read`, advice, () =>
          repository.verify(id),
        ),
      ),
    ),
  );
}

function findRequested<T extends BackupSnapshot>(
  snapshots: readonly T[],
  { request, used }: Context,
): T | undefined {
  for (const prefix of request.at) {
    const snapshot = snapshots.find(({ id }) => id.startsWith(prefix));
    if (snapshot === undefined) continue;
    used.add(prefix);
    return snapshot;
  }
  return undefined;
}

function isLeftOut(names: readonly string[], { request, used }: Context): boolean {
  const matches = request.without.filter((name) => names.includes(name));
  for (const name of matches) used.add(name);
  return matches.length > 0;
}

function offer({ id, time }: BackupSnapshot): string {
  return `--at ${abbreviate(id)} for the snapshot of ${new Date(time).toISOString().replace(/\.\d+/, "")}`;
}

/** `earlier` ends with the newest one. `name` is null for the state, which cannot be left out. */
function offerEarlier(earlier: readonly BackupSnapshot[], name: string | null): string {
  const offers = earlier.slice(-offeredSnapshotsMax).reverse().map(offer);
  return [
    offers.length === 0 ? [] : `For an earlier one, use ${offers.join(", or ")}.`,
    name === null ? [] : `To go on without its data, add --without ${name}.`,
  ]
    .flat()
    .join(" ");
}

/** Returns null, and reports the problem, if the work fails. */
async function attempt<T>(
  { problems }: Context,
  subject: string,
  advice: string,
  work: () => Promise<T>,
): Promise<T | null> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    problems.push(`${subject}: ${errorMessage(error).replace(/\.$/, "")}. ${advice}`.trim());
    return null;
  }
}
