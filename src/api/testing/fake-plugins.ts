/** A plugin backend without plugins, which records the changes that it is asked to make. */
import type { PluginBackend } from "../../backend/plugins.ts";
import { failure } from "../../lib/errors.ts";

export function fakePlugins(record: (name: string, value: unknown) => void): PluginBackend {
  const notFound = (reference: string): never => {
    throw failure("not-found", `plugin "${reference}" not found`);
  };
  return {
    list: async () => [],
    get: async (reference) => notFound(reference),
    create: async (name) => record("plugins.create", name),
    privileges: async (remote) => notFound(remote),
    localName: (remote, alias) => alias || remote,
    pull: notFound,
    upgrade: notFound,
    push: notFound,
    set: async (reference, assignments) => record("plugins.set", { reference, assignments }),
    enable: async (reference, timeoutMs) => record("plugins.enable", { reference, timeoutMs }),
    disable: async (reference, force) => record("plugins.disable", { reference, force }),
    remove: async (reference, force) => record("plugins.remove", { reference, force }),
  };
}
