/** Mutants in the rules for managed volumes. The `volumes` scenario must catch each one. */
import type { Mutant } from "./mutants.ts";

const pitfall = "a task starts only on the newest, complete copy of a managed volume";

export const volumeViolation: RegExp = /an old generation|an empty directory|lacks writes/;

export const volumeMutants: readonly Mutant[] = [
  {
    name: "task-does-not-check-its-copy",
    pitfall,
    what: "a node starts a task without a confirmed copy of its volume",
    file: "src/features/volumes/node/reconciler.ts",
    find: "for (const { name, copyId } of bindings) {",
    replace: "for (const { name, copyId } of []) {",
  },
  {
    name: "switch-while-tasks-run",
    pitfall,
    what: "the last pass of a move does not wait for the tasks to stop",
    file: "src/features/volumes/control/transfers.ts",
    find: 'node.state === "down" || tasks.length === 0',
    replace: "true",
  },
  {
    name: "old-copy-is-trusted",
    pitfall,
    what: "a node trusts the copy on its disk before the managers have confirmed it",
    file: "src/features/volumes/node/reconciler.ts",
    find: "const holder = this.#holders.get(name);\n      if (holder?.copyId",
    replace:
      'const holder = this.#holders.get(name) ?? { copyId, state: "ready" };\n      if (holder?.copyId',
  },
];
