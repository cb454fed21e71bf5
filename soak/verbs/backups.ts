/** The verbs that back volumes up and restore them. */
import type { StackBook } from "../book.ts";
import { describeMissing } from "../judges/rows.ts";
import { readData, settle } from "../judges/settle.ts";
import { generalize, type Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { backupSecret } from "../stack-file.ts";
import { replicasOf } from "../state.ts";
import { atRest, findDatabase, pickOne, type Situation, settled, type Verb, when } from "./verb.ts";
import { findVolume, isReady } from "./volumes.ts";

const isBackedUp = (situation: Situation) =>
  isReady(situation) && findVolume(situation)?.Labels["shoal.backup"] !== undefined;

/** Checks that the repository still has the newest snapshot of each lineage. */
export async function checkSnapshots(operator: Operator, book: StackBook): Promise<void> {
  if (book.snapshots.size === 0) return;
  const line = `shoal volume snapshots --quiet --secret ${backupSecret} ${book.volume}`;
  const listed = await operator.must("root", line);
  const lost = [...book.snapshots.values()].find(({ id }) => listed?.out.includes(id) === false);
  if (lost === undefined) return;
  const details = `snapshot ${lost.id} had ${lost.rows.length} rows`;
  throw new BrokenPromise("backups", "the last snapshot of some data was removed", details);
}

const backUp: Verb = {
  name: "back-up",
  theme: "backups",
  weight: (situation) => {
    const { snapshots, lineage } = situation.book;
    return when(isBackedUp(situation), snapshots.has(lineage ?? 0) ? 4 : 14);
  },
  async run({ operator, book, random, user }) {
    const isPossible = operator.isSettled && !book.isDataDestroyed;
    const rows = book.ledger.required();
    book.mayBackUp();
    if (random.chance(250)) {
      await operator.run(user, `shoal volume backup --detach ${book.volume}`);
      return;
    }
    const line = `shoal volume backup ${book.volume}`;
    const outcome = await operator.must(user, line, { unless: isPossible ? undefined : /./ });
    const id = /created snapshot (\w{8})/.exec(outcome?.out ?? "")?.[1];
    if (outcome === null) return;
    if (id === undefined)
      throw new BrokenPromise("exit-code", "a backup names no snapshot", outcome.out);
    if (book.lineage === null) book.beginLineage();
    book.snapshots.set(book.lineage ?? 0, { id, rows });
    await checkSnapshots(operator, book);
  },
};

function requireSuccess({ code, out, err }: Outcome): void {
  if (code === 0) return;
  throw new BrokenPromise("backups", `a snapshot does not restore: ${generalize(err)}`, out + err);
}

function requireRows(rows: readonly string[], text: string): void {
  const missing = describeMissing(rows, text);
  if (missing !== null)
    throw new BrokenPromise("backups", "a restored snapshot lacks rows", missing);
}

const restore: Verb = {
  name: "restore",
  theme: "backups",
  weight: (situation) =>
    when(isBackedUp(situation) && situation.book.snapshots.size > 0, atRest(situation, 6)),
  async run(first) {
    const turn = await settled(first);
    const { operator, book, user } = turn;
    const [lineage, { id, rows }] = pickOne(turn, isBackedUp(turn) ? [...book.snapshots] : []);
    const replaced = book.isDataDestroyed ? null : book.ledger.required();
    book.mayReplaceData();
    requireSuccess(await operator.run(user, `shoal volume restore --at ${id} ${book.volume}`));
    book.lineage = lineage;
    book.isDataDestroyed = false;
    const database = findDatabase({ ...turn, state: await settle(operator) });
    if (database === undefined || replicasOf(database) === 0) return;
    requireRows(rows, await readData(operator, book, "rows"));
    if (replaced !== null && replaced.length > 0) book.keptRows = replaced;
  },
};

/** Restores a snapshot under another name, reads it and removes it. The swarm must be at rest. */
export async function rehearseRestore(operator: Operator, book: StackBook): Promise<void> {
  const [snapshot] = book.snapshots.values();
  if (snapshot === undefined) return;
  const [copy, node = ""] = [`${book.volume}_${operator.nextRelease()}`, ...operator.site.workers];
  const flags = `--secret ${backupSecret} --at ${snapshot.id} --as ${copy} --node ${node}`;
  requireSuccess(await operator.run("root", `shoal volume restore ${flags} ${book.volume}`));
  const read = await operator.site.readVolume(node, copy, "rows");
  if (snapshot.rows.length > 0) requireSuccess(read);
  requireRows(snapshot.rows, read.out);
}

const tryRestore: Verb = {
  name: "try-restore",
  theme: "backups",
  weight: (situation) => when(situation.book.snapshots.size > 0, atRest(situation, 3)),
  async run(first) {
    const turn = await settled(first);
    const { operator, book, random, user } = turn;
    if (random.chance(500) || !isBackedUp(turn)) return await rehearseRestore(operator, book);
    const { id } = pickOne(turn, [...book.snapshots.values()]);
    requireSuccess(
      await operator.run(user, `shoal volume restore --verify --at ${id} ${book.volume}`),
    );
  },
};

export const backupVerbs: readonly Verb[] = [backUp, restore, tryRestore];
