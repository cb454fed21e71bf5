/** The verbs that move, promote, recover and remove managed volumes. */
import { describeMissing } from "../judges/rows.ts";
import { readData, settle } from "../judges/settle.ts";
import { BrokenPromise } from "../promises.ts";
import { hasEnded, replicasOf, type Volume } from "../state.ts";
import { removeStack } from "./deployments.ts";
import { injectFault } from "./faults.ts";
import {
  atRest,
  findDatabase,
  pickOne,
  type Situation,
  settled,
  type Turn,
  type Verb,
  when,
} from "./verb.ts";

export const findVolume = ({ state, book }: Situation): Volume | undefined =>
  state.volume(book.volume);
export const isReady = (situation: Situation): boolean => findVolume(situation)?.State === "ready";

const move: Verb = {
  name: "move-volume",
  theme: "volumes",
  weight: (situation) => when(isReady(situation), 8),
  async run(turn) {
    const { operator, book, random, stack } = turn;
    const allowed = stack === "shop" ? operator.site.workers : operator.nodes;
    const target = pickOne(
      turn,
      allowed.filter((node) => node !== findVolume(turn)?.Node),
    );
    const isDetached = operator.isDisturbed || random.chance(500);
    const line = `shoal volume move ${isDetached ? "--detach " : ""}${book.volume} ${target}`;
    const isPossible = operator.isSettled && !book.isDataDestroyed;
    const outcome = await operator.must("root", line, { unless: isPossible ? undefined : /./ });
    if (outcome === null || isDetached) return;
    // A drain may already have begun the next move.
    if (turn.state.node(target)?.Spec.Availability !== "active") return;
    await operator.expect("exit-code", "a moved volume is not on its target", (state) => {
      const node = state.volume(book.volume)?.Node;
      return node === target ? null : `${book.volume} is on ${node}, not on ${target}`;
    });
  },
};

const cancel: Verb = {
  name: "cancel-transfer",
  theme: "volumes",
  weight: (situation) => when(findVolume(situation)?.Transfer != null, 8),
  run: async ({ operator, book }) =>
    void (await operator.run("root", `shoal volume abort ${book.volume}`)),
};

const promote: Verb = {
  name: "promote-standby",
  theme: "volumes",
  weight: (situation) =>
    when(findVolume(situation)?.Standby != null && isReady(situation), atRest(situation, 6)),
  async run(first) {
    const turn = await settled(first);
    const { operator, book } = turn;
    const node = findVolume(turn)?.Node;
    if (node === undefined || book.isDataDestroyed) return;
    const rows = book.ledger.required();
    await injectFault(operator, node, "kill");
    const isDown = await operator.waitFor(
      (state) => state.node(node)?.Status.State === "down",
      60_000,
    );
    if (isDown === null) throw new BrokenPromise("recovery", "a dead node is not reported as down");
    const dryRun = await operator.run("root", `shoal volume promote --dry-run ${book.volume}`);
    const takenAt = Date.parse(/\((\d{4}-[^)]+)\)/.exec(dryRun.out)?.[1] ?? "");
    if (dryRun.code !== 0) return;
    // The rows before the stated time must survive. The margin covers the way of a report.
    book.mayReplaceData(takenAt - 1_000);
    const { code } = await operator.run("root", `shoal volume promote ${book.volume}`, {
      timeoutMs: 60_000,
    });
    // An empty copy is not kept.
    if (code === 0 && rows.length > 0) book.keptRows = rows;
  },
};

const readKeptCopy: Verb = {
  name: "read-kept-copy",
  weight: ({ book }) => when(book.keptRows !== null, 15),
  async run(first) {
    const turn = await settled(first);
    const { operator, book, random } = turn;
    const { site } = operator;
    const rows = book.keptRows ?? [];
    book.keptRows = null;
    const problems: string[] = [];
    let found = "";
    const findCopy = async () => {
      problems.length = 0;
      for (const node of operator.nodes) {
        const names = await site.listVolumes(node);
        for (const name of names.filter((one) => one.startsWith(`${book.volume}-replaced-`))) {
          const { code, out, err } = await site.readVolume(node, name, "rows");
          const problem = code === 0 ? describeMissing(rows, out) : err;
          if (problem === null) found = name;
          else problems.push(`${name} on ${node}: ${problem}`);
        }
      }
      return found === "" ? ["no kept copy has the rows", ...problems].join("\n") : null;
    };
    operator.note(`# The operator reads the kept copies of ${book.volume}.`);
    await operator.expect(
      "exit-code",
      "the data that a switch replaced cannot be read",
      findCopy,
      15_000,
    );
    await operator.waitFor((state) => state.volume(found)?.State === "kept", 15_000);
    if (random.chance(400)) {
      await operator.must("root", `shoal volume rm --force ${found}`);
      return;
    }
    book.mayReplaceData();
    const line = `shoal volume adopt --copy ${found} ${book.volume}`;
    if ((await operator.must("root", line, { unless: /constraint/ })) === null) return;
    const database = findDatabase({ ...turn, state: await settle(operator) });
    if (database === undefined || replicasOf(database) === 0) return;
    const missing = describeMissing(rows, await readData(operator, book, "rows"));
    if (missing !== null)
      throw new BrokenPromise("exit-code", "an adopted copy lacks its rows", missing);
  },
};

/** Removes a volume that no service uses, as its owner or on its node. */
export async function removeVolume(turn: Turn): Promise<void> {
  const { operator, book, random, user } = turn;
  const isUnused = await operator.waitFor(
    (state) =>
      state.tasks.every(
        (task) => hasEnded(task) || task.Spec.ContainerSpec.Mounts?.[0]?.Source !== book.volume,
      ),
    20_000,
  );
  const node = isUnused?.volume(book.volume)?.Node;
  if (node === undefined || node === "") return;
  book.mayReplaceData();
  const unless = /in use|being|transfer|backup/;
  const outcome = random.chance(500)
    ? await operator.must(user, `shoal volume rm --force ${book.volume}`, { unless })
    : await operator.must("root", `docker volume rm --force ${book.volume}`, { node, unless });
  if (outcome === null) return;
  // If a deployment reaches the leader before the node's report does, the volume counts as missing.
  book.isDataDestroyed = operator.isDisturbed;
  if (operator.isDisturbed) return;
  book.beginLineage();
  const findRow = (state: Turn["state"]) => state.volume(book.volume)?.State ?? null;
  await operator.expect("exit-code", "a removed volume is still listed", findRow, 15_000);
}

const startOver: Verb = {
  name: "remove-stack-and-volume",
  weight: (situation) =>
    when(
      isReady(situation),
      findDatabase(situation) === undefined || situation.book.snapshots.size > 0 ? 6 : 1,
    ),
  async run(turn) {
    await removeStack(turn);
    await removeVolume(turn);
  },
};

const removeUsedVolume: Verb = {
  name: "remove-used-volume",
  theme: "volumes",
  weight: (situation) => when(isReady(situation) && findDatabase(situation) !== undefined, 2),
  async run(turn) {
    const { operator, book, random, user } = turn;
    // None of these commands announces a loss, so the ledger judges them.
    const node = findVolume(turn)?.Node ?? "";
    if (random.chance(500)) await operator.run(user, `shoal volume rm ${book.volume}`);
    else if (!operator.site.isSimulated) {
      const line = random.pick([
        `docker volume rm ${book.volume}`,
        "docker volume prune --all --force",
      ]);
      await operator.run("root", line, { node });
    }
  },
};

const destroy: Verb = {
  name: "destroy-directory",
  theme: "volumes",
  weight: (situation) =>
    when(isReady(situation) && findDatabase(situation) !== undefined, atRest(situation, 1.5)),
  async run(first) {
    const turn = await settled(first);
    const { operator, book } = turn;
    const [database, node] = [findDatabase(turn), findVolume(turn)?.Node];
    if (database === undefined || node === undefined || replicasOf(database) === 0) return;
    operator.disturb();
    book.mayReplaceData();
    book.isDataDestroyed = true;
    operator.note(`# The operator deletes the directory of ${book.volume} on ${node}.`);
    await operator.site.destroyVolume(node, book.volume);
    await operator.run("root", `docker service update -d --force ${database.Spec.Name}`);
  },
};

export const volumeVerbs: readonly Verb[] = [
  move,
  cancel,
  promote,
  readKeptCopy,
  startOver,
  removeUsedVolume,
  destroy,
];
