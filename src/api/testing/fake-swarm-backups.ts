/** The backups of a swarm that has no repository. */
import type { SwarmBackupBackend } from "../../backend/swarm-backups.ts";
import { failure } from "../../lib/errors.ts";

const refuse = () => Promise.reject(failure("not-found", "the fake has no repository"));

export const fakeSwarmBackups: SwarmBackupBackend = {
  status: async () => ({
    Secret: "",
    Schedule: "",
    NextAt: null,
    PendingIDs: [],
    Last: null,
    Failure: null,
    Exposure: [],
    IsDrill: false,
  }),
  backUp: refuse,
  loadImage: refuse,
  beginRestore: refuse,
  continueRestore: refuse,
  restoreStatus: refuse,
};
