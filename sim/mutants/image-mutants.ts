/** Mutants in the rules of garbage collection. The `images` scenario must catch each one. */
import type { Mutant } from "./mutants.ts";

const pitfall = "no image of a revision loses its last copy";

export const imageMutants: readonly Mutant[] = [
  {
    name: "needs-from-a-stale-store",
    firstSeed: 4,
    pitfall,
    what: "a manager that is cut off reports the needed images from its own store",
    file: "src/image/collection/image-needs.ts",
    find: "  await raft.linearize();\n",
    replace: "",
  },
  {
    name: "silence-means-unneeded",
    pitfall,
    what: "a node removes its images when no manager replies",
    file: "src/image/collection/removal-plan.ts",
    find: 'if (replies === null && image.origin !== "cache") return null;',
    replace: "",
  },
  {
    name: "promise-is-not-kept",
    firstSeed: 5,
    pitfall,
    what: "two nodes that change roles each remove their copy because of the other's",
    file: "src/image/collection/removal-claims.ts",
    find: "  withdraw(id: string): void {\n    this.#ids.delete(id);",
    replace: "  withdraw(id: string): void {",
  },
];
