/** Proposes the issuer's writes. Those that arrive during a proposal share the next log entry. */
import { failure } from "../../../lib/errors.ts";
import type { ActionGroup, Proposer } from "../../../store/types.ts";
import { groupsPerEntryMax } from "./limits.ts";

interface Pending {
  readonly group: ActionGroup;
  readonly resolve: (isApplied: boolean) => void;
  readonly reject: (error: unknown) => void;
}

export class BatchWriter {
  readonly #proposer: Proposer;
  readonly #admits: (group: ActionGroup) => boolean;
  readonly #pending: Pending[] = [];
  #isProposing = false;

  constructor(proposer: Proposer, admits: (group: ActionGroup) => boolean) {
    this.#proposer = proposer;
    this.#admits = admits;
  }

  /** Resolves to false if a row has changed since it was read. */
  write(group: ActionGroup): Promise<boolean> {
    return new Promise((resolve, reject) => {
      if (!this.#admits(group)) throw failure("unavailable", "the managers' disks are full");
      this.#pending.push({ group, resolve, reject });
      if (!this.#isProposing) void this.#proposeAll();
    });
  }

  async #proposeAll(): Promise<void> {
    this.#isProposing = true;
    while (this.#pending.length > 0) {
      const batch = this.#pending.splice(0, groupsPerEntryMax);
      try {
        const { results } = await this.#proposer.propose(batch.map(({ group }) => group));
        for (const [index, { resolve }] of batch.entries()) resolve(results[index]?.ok === true);
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.#isProposing = false;
  }
}
