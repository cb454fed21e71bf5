/**
 * The verbs that lose a node, the quorum or all nodes for good. Each is the last step of its
 * episode, and leaves the recovery to the advice that Shoal gives.
 */
import { drawDatabase, drawStackFile, releaseAll } from "../edits.ts";
import { alertDelayMs } from "../judges/alerts.ts";
import { outputOf } from "../judges/commands.ts";
import { ObedientOperator } from "../judges/obedience.ts";
import { settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { recoveryMs } from "../promises.ts";
import {
  backupSecret,
  images,
  listFlawed,
  listRouteLabels,
  renderStackFile,
} from "../stack-file.ts";
import { injectFault } from "./faults.ts";
import { removeProjects } from "./projects.ts";
import { backUpSwarm, restoreSwarm } from "./swarm-backups.ts";
import { settled, type Turn, type Verb } from "./verb.ts";

/** The nodes with the valid copy and the standby copy of the stack's database. */
interface Copies {
  readonly holder: string;
  readonly standby: string | null;
}

/** Deploys the stack with a database that has a backup, and usually a standby copy. */
async function protectDatabase(first: Turn): Promise<Copies> {
  const { operator, book, random, stack } = await settled(first);
  const { site, themes } = operator;
  await outputOf(operator, "root", `shoal swarm update --alert-delay ${alertDelayMs}ms`);
  if (book.tasksMax !== null) await outputOf(operator, "root", `shoal quota rm ${stack}`);
  book.tasksMax = null;
  const context = {
    random,
    team: book.team,
    themes,
    release: operator.nextRelease(),
    hasSteps: !site.isEarlierBuild,
  };
  // The abort of a failed deployment would also take back the labels of the volume.
  if (book.file && listFlawed(book.file).length > 0) book.file = releaseAll(book.file, context);
  const file = book.file ?? drawStackFile(context);
  const database = file.database ?? drawDatabase(context);
  const volumeLabels = {
    "shoal.backup": backupSecret,
    "shoal.backup.schedule": "off",
    ...(random.chance(850) && { "shoal.volume.standby": "10s" }),
    ...database.volumeLabels,
  };
  const deploy = async (image: string) => {
    const release = operator.nextRelease();
    book.file = { ...(book.file ?? file), database: { ...database, volumeLabels, image, release } };
    operator.requests.routes.announce(stack, listRouteLabels(book.team, book.file));
    const input = renderStackFile(book.team, book.file, site.provideFile);
    const line = `shoal stack deploy --detach --prune --resolve-image never -c - ${stack}`;
    await outputOf(operator, "root", line, { input });
    return await settle(operator);
  };
  // The deployment can undo what other steps did to the stack's services.
  operator.disturb();
  const node = (await deploy(images.server)).volume(book.volume)?.Node;
  // A disaster of the managers is worst if they also have the data.
  const target = random.pick(stack === "shop" ? site.workers : site.managers);
  if (target !== node)
    await outputOf(operator, "root", `shoal volume move ${book.volume} ${target}`);
  // No other service has brought this image to the nodes.
  await site.loadImages([images.database]);
  await deploy(images.database);
  book.mayBackUp();
  await outputOf(operator, "root", `shoal volume backup ${book.volume}`);
  const since = site.now();
  const { volumes } = await operator.expect(
    "recovery",
    "a standby copy is not updated",
    (state) => {
      const { Labels, Standby, Notice } = state.volume(book.volume) ?? {};
      const isCurrent = Date.parse(Standby?.TakenAt ?? "") > since;
      return isCurrent || Labels?.["shoal.volume.standby"] === undefined ? null : (Notice ?? "");
    },
    recoveryMs,
  );
  const { Node = "", Standby } = volumes.find(({ Name }) => Name === book.volume) ?? {};
  return { holder: Node, standby: Standby?.Node ?? null };
}

async function destroy(operator: Operator, nodes: Iterable<string>): Promise<void> {
  const inject = (node: string) => {
    operator.lostNodes.set(node, "destroyed");
    return injectFault(operator, node, "kill");
  };
  await Promise.all([...new Set(nodes)].map(inject));
}

/** The images are in no registry, so the operator has archives. A standby copy must need none. */
async function loadArchives(operator: Operator, standby: string | null): Promise<void> {
  const hasStandby = standby !== null && !operator.lostNodes.has(standby);
  const names = [images.server, images.job, ...(hasStandby ? [] : [images.database])];
  const node = operator.manager();
  operator.note(`# The operator loads ${names.join(", ")} on ${node}.`);
  await operator.site.loadImages(names, node);
}

function disaster(
  name: string,
  strike: (turn: Turn, copies: Copies, obedient: ObedientOperator) => Promise<void>,
): Verb {
  return {
    name,
    isFinal: true,
    weight: () => 1,
    async run(turn) {
      // Their volumes have no copies, and a backup in a file lacks their images.
      await removeProjects(turn.operator);
      const copies = await protectDatabase(turn);
      const obedient = new ObedientOperator(turn.operator, turn.random.fork("advice"));
      await strike(turn, copies, obedient);
      await obedient.recoverServices();
    },
  };
}

const loseNode = disaster("lose-node", async ({ operator }, { holder, standby }) => {
  await destroy(operator, [holder]);
  await loadArchives(operator, standby);
});

/** The node goes on running, and the clients still have its address. */
const removeNode = disaster("remove-running-node", async ({ operator }, { holder, standby }) => {
  operator.disturb();
  operator.faults.set(holder, "removed");
  operator.lostNodes.set(holder, "removed");
  if (operator.site.managers.includes(holder)) {
    await operator.must("root", `shoal node demote ${holder}`);
  }
  const remove = async () => {
    const { code, err } = await operator.run("root", `shoal node rm --force ${holder}`);
    return code === 0 ? null : err;
  };
  await operator.expect("valid-commands", "a node cannot be removed", remove, 30_000);
  await loadArchives(operator, standby);
});

const loseQuorum = disaster("lose-quorum", async ({ operator, random }, copies, obedient) => {
  const { holder, standby } = copies;
  const others = operator.site.managers.filter((node) => node !== holder);
  const survivor = random.pick([...others, ...others.filter((node) => node === standby)]);
  await destroy(operator, [holder, ...others.filter((node) => node !== survivor)]);
  await obedient.regainQuorum();
  await loadArchives(operator, standby);
});

async function joinWorker(operator: Operator, manager: string): Promise<void> {
  const invitation = await operator.insist("shoal swarm join-token worker", { node: manager });
  const [, token, address] = /--token (\S+) (\S+)/.exec(invitation) ?? [];
  const node = await operator.site.addServer("worker");
  await operator.insist(`shoal swarm join --token ${token} ${address}`, { node });
}

/** Returns the new manager. */
async function restoreFile({ operator, random }: Turn, holder: string): Promise<string> {
  const { site } = operator;
  const path = site.provideFile(`The backup ${random.id()} replaces this file.`);
  const source = site.managers.includes(holder) ? holder : operator.manager();
  await outputOf(operator, "root", `shoal swarm backup ${path}`, { node: source });
  await site.sleep(random.between(0, 5_000));
  await destroy(operator, operator.nodes);
  const node = await site.addServer("manager");
  await loadArchives(operator, null);
  await operator.insist(`shoal swarm restore ${path}`, { node, timeoutMs: recoveryMs });
  return node;
}

/** Returns the new manager. The operator has only the repository's file, and no images. */
async function restoreRepository({ operator, random }: Turn): Promise<string> {
  await backUpSwarm(operator);
  await operator.site.sleep(random.between(0, 5_000));
  await destroy(operator, operator.nodes);
  const node = await operator.site.addServer("manager");
  await restoreSwarm(operator, node);
  return node;
}

/** No node is left to give advice, so the first steps are those of docs/operate/swarm-backups.md. */
export const loseEverything: Verb = disaster("lose-everything", async (turn, { holder }) => {
  const { operator, random } = turn;
  const { hasImages, isEarlierBuild } = operator.site;
  const usesFile = !hasImages || isEarlierBuild || random.chance(250);
  await joinWorker(
    operator,
    await (usesFile ? restoreFile(turn, holder) : restoreRepository(turn)),
  );
});

export const disasterVerbs: readonly Verb[] = [loseNode, removeNode, loseQuorum, loseEverything];
