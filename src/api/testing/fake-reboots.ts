/** The reboots of a swarm whose nodes cannot be rebooted. */
import type { RebootBackend } from "../../backend/reboots.ts";
import { failure } from "../../lib/errors.ts";

export const fakeReboots: RebootBackend = {
  status: async () => ({
    Window: "",
    WindowIsOpen: false,
    Current: null,
    Pending: [],
    LastCompletedID: "",
  }),
  setWindow: async () => [],
  begin: () => Promise.reject(failure("conflict", "the fake cannot reboot a node")),
  abort: () => Promise.reject(failure("not-found", "no reboot is in progress or has failed")),
};
