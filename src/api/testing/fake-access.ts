/** Fakes access control for API tests without users. It discards audit entries. */
import type { ServerBackend } from "../../backend/backend.ts";
import { failure } from "../../lib/errors.ts";

export function fakeAccessControl(): Pick<
  ServerBackend,
  "users" | "issuers" | "quotas" | "alerts" | "registryLogins" | "audit" | "access"
> {
  const refuse = (): never => {
    throw failure("not-found", "the fake backend has no users or quotas");
  };
  return {
    issuers: { list: async () => [], create: refuse, update: refuse, remove: refuse },
    users: {
      listLogins: refuse,
      list: async () => [],
      get: refuse,
      create: refuse,
      update: refuse,
      remove: refuse,
      issueCertificate: refuse,
      revoke: refuse,
      listServices: refuse,
      inspectAuthority: refuse,
      startRotation: refuse,
      finishRotation: refuse,
    },
    alerts: {
      list: async () => ({ Alerts: [], Warnings: [] }),
      outage: refuse,
      receivers: async () => [],
      addReceiver: refuse,
      removeReceiver: refuse,
      testReceiver: refuse,
      silences: async () => [],
      addSilence: refuse,
      removeSilence: refuse,
    },
    quotas: { list: async () => [], set: refuse, remove: refuse },
    registryLogins: {
      list: async () => [],
      set: refuse,
      remove: refuse,
      findForRegistry: async () => [],
    },
    audit: {
      write: () => {},
      read: async () => ({ Entries: [], Truncated: false, Unreachable: [] }),
    },
    access: {
      authenticate: refuse,
      authenticateRegistryToken: refuse,
      issueRegistryToken: () => null,
      watch: () => () => {},
      scope: () => ({}),
      scopeLocalDiscovery: () => ({}),
      findTaskContainer: refuse,
      describe: () => null,
    },
  };
}
