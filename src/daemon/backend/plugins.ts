/** The backend operations for managed plugins. */
import { PassThrough } from "node:stream";
import type { PluginBackend, PluginPull, RegistryAccess } from "../../backend/plugins.ts";
import type { ManagedPlugins } from "../../engine/plugins/managed-plugins.ts";
import type { PluginStore } from "../../engine/plugins/plugin-host.ts";
import {
  createContent,
  fetchRemotePlugin,
  pullContent,
  pushContent,
  type TransferContext,
} from "../../image/plugins/plugin-content.ts";
import type { RegistryClient } from "../../image/registry-client/client.ts";
import { PushTarget } from "../../image/registry-client/push-target.ts";
import { Repository } from "../../image/registry-client/repository.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { computePrivileges, type PluginContent, requirePrivileges } from "../../model/plugin.ts";
import type { PullProgress } from "../../model/registry.ts";
import { normalizePlatform } from "../../specs/image/platform.ts";
import {
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import type { NativeCore } from "../../wire/native-core.ts";

export interface PluginBackendOptions {
  readonly managed: ManagedPlugins;
  readonly store: PluginStore;
  readonly native: NativeCore;
  readonly client: RegistryClient;
  readonly architecture: string;
  readonly clock: Clock;
  readonly random: Random;
}

export function createPluginBackend(options: PluginBackendOptions): PluginBackend {
  const { managed, store, native, client, architecture } = options;
  const platform = normalizePlatform({ os: "linux", architecture, variant: "" });

  async function fetchPlugin(remote: string, { credentials, signal }: RegistryAccess) {
    const reference = withDefaultTag(parseReference(remote));
    const source = new Repository(client, reference, credentials);
    const tagOrDigest = reference.digest ?? reference.tag ?? "latest";
    const plugin = await fetchRemotePlugin(source, tagOrDigest, platform, signal);
    return { reference, source, tagOrDigest, plugin };
  }

  function download(
    request: PluginPull,
    commit: (reference: string, content: PluginContent) => Promise<void>,
  ): AsyncIterable<PullProgress> {
    return streamProgress(async (report) => {
      const { reference, source, tagOrDigest, plugin } = await fetchPlugin(request.remote, request);
      requirePrivileges(plugin.config, request.privileges);
      report(statusLine(`Pulling from ${reference.path}`, tagOrDigest));
      const context = { ...options, signal: request.signal, report };
      await store.stage(
        (directory) => pullContent(context, source, plugin, directory),
        (content) => commit(formatFullReference(reference), content),
      );
      report(statusLine(`Digest: ${plugin.digest}`));
      report(statusLine(`Status: Downloaded newer image for ${familiarReference(reference)}`));
    });
  }

  return {
    list: async () => managed.list(),
    get: async (reference) => managed.get(reference),
    async create(requestedName, archive) {
      const name = parsePluginName(requestedName);
      managed.requireUnusedName(name);
      await store.stage(
        (directory) => createContent(native, archive, directory),
        (content) => managed.add(name, "", content),
      );
    },
    privileges: async (remote, access) =>
      computePrivileges((await fetchPlugin(remote, access)).plugin.config),
    localName: (remote, alias) =>
      parsePluginName(alias || familiarReference({ ...parseReference(remote), digest: null })),
    async *pull(name, request) {
      managed.requireUnusedName(name);
      yield* download(request, (reference, content) => managed.add(name, reference, content));
    },
    async *upgrade(name, request) {
      const plugin = managed.get(name);
      managed.requireUpgradable(plugin);
      yield* download(request, (reference, content) =>
        managed.upgrade(plugin.id, reference, content),
      );
    },
    push: (name, { credentials, signal }) =>
      streamProgress(async (report) => {
        const plugin = managed.get(name);
        const reference = parseReference(plugin.name);
        const tag = reference.tag ?? "latest";
        const { digest, size } = await pushContent(
          { ...options, signal, report },
          new PushTarget(client, reference, credentials),
          tag,
          plugin.content,
          store.paths(plugin).content,
        );
        managed.publish(plugin, "push");
        report(statusLine(`${tag}: digest: ${digest} size: ${size}`));
      }),
    set: (reference, assignments) => managed.set(reference, assignments),
    enable: (reference, timeoutMs) => managed.enable(reference, timeoutMs),
    disable: (reference, force) => managed.disable(reference, force),
    remove: (reference, force) => managed.remove(reference, force),
  };
}

/** Returns the short form of a plugin's name, with its tag. */
function parsePluginName(text: string): string {
  const reference = withDefaultTag(parseReference(text));
  if (reference.digest !== null) throw failure("invalid", "canonical references are not permitted");
  return familiarReference(reference);
}

function formatFullReference({ domain, path, tag, digest }: Reference): string {
  return `${domain}/${path}${tag === null ? "" : `:${tag}`}${digest === null ? "" : `@${digest}`}`;
}

function statusLine(status: string, id = ""): PullProgress {
  return { id, status, current: null, total: null };
}

/** Yields the lines that `work` reports, and then throws its error if it fails. */
async function* streamProgress(
  work: (report: TransferContext["report"]) => Promise<void>,
): AsyncGenerator<PullProgress> {
  const lines = new PassThrough({ objectMode: true });
  const result = work((line) => void lines.write(line));
  const end = () => void lines.end();
  result.then(end, end);
  yield* lines;
  await result;
}
