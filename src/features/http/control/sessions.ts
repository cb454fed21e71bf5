/** Sends the routes and certificates to the entry nodes. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import {
  findHttpNetwork,
  findProxyTask,
  isProxyTask,
} from "../../../manager/common/proxy-network.ts";
import { hasNeverStarted } from "../../../manager/control/rollback-target.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { listClaimedHosts } from "../../../model/served-spec.ts";
import type { Change, View } from "../../../store/types.ts";
import type { ProxyHost, ProxyService } from "../../../wire/http.ts";
import { isServingEntry } from "./entry-nodes.ts";
import { listHandoverServices } from "./handovers.ts";
import { hasSameLabels } from "./hosts.ts";
import { closeIfRuled, toProxyHost, toProxyService, toProxySettings } from "./routes.ts";

/** The items that all entry nodes have received, and those that may have changed since. */
class SentItems<T> {
  readonly items = new Map<string, T>();
  readonly stale = new Set<string>();

  refresh(build: (key: string) => T | null): { put: T[]; removed: string[] } {
    const put: T[] = [];
    const removed: string[] = [];
    for (const key of this.stale) {
      const item = build(key);
      if (item === null) {
        if (this.items.delete(key)) removed.push(key);
      } else if (!isDeepEqual(item, this.items.get(key))) {
        this.items.set(key, item);
        put.push(item);
      }
    }
    this.stale.clear();
    return { put, removed };
  }
}

export class HttpSessions implements SessionPart {
  readonly #sessions: ReadonlyMap<string, NodeSession>;
  readonly #requestFlush: () => void;
  readonly #hosts = new SentItems<ProxyHost>();
  readonly #services = new SentItems<ProxyService>();
  /** The settings that each session of an entry node has received as JSON, and in which form it has the services. */
  readonly #sent = new WeakMap<NodeSession, { settings: string; knowsRules: boolean }>();
  #isStale = false;

  constructor({ sessions, requestFlush }: SessionContext) {
    this.#requestFlush = requestFlush;
    this.#sessions = sessions;
  }

  start(view: View): void {
    for (const service of view.table("services").by("routed", "yes")) {
      this.#services.stale.add(service.id);
      for (const host of listClaimedHosts(service)) this.#hosts.stale.add(host);
    }
    for (const { name } of view.table("httpHosts").all()) this.#hosts.stale.add(name);
    this.#isStale = this.#hosts.stale.size + this.#services.stale.size > 0;
  }

  observe(change: Change, view: View): void {
    for (const service of listHandoverServices(change, view)) {
      for (const host of listClaimedHosts(service)) this.#hosts.stale.add(host);
    }
    this.#isStale = this.#markStale(change, view) || this.#isStale || this.#hosts.stale.size > 0;
    if (this.#isStale) this.#requestFlush();
  }

  sessionOpened(session: NodeSession, view: View): void {
    if (findProxyTask(view, session.nodeId) !== undefined) {
      if (this.#isStale) this.flush(view);
      else this.#send([session], view);
    } else if (findHttpNetwork(view) !== undefined || view.table("http").size > 0) {
      revoke(session, view);
    }
  }

  flush(view: View): void {
    if (!this.#isStale) return;
    this.#isStale = false;
    this.#send(this.#sessions.values(), view);
  }

  /** `sessions` must be all sessions if any item is stale. */
  #send(sessions: Iterable<NodeSession>, view: View): void {
    const hosts = this.#hosts.refresh((name) => toProxyHost(view, name));
    const services = this.#services.refresh((id) => toProxyService(view, id));
    const hasChanges = [hosts, services].some(
      ({ put, removed }) => put.length + removed.length > 0,
    );
    const hasActiveEntry = hasActiveEntryNode(view);
    for (const session of sessions) {
      if (findProxyTask(view, session.nodeId) === undefined) {
        if (this.#sent.delete(session)) revoke(session, view);
        continue;
      }
      const settings = toProxySettings(view, session.nodeId, hasActiveEntry);
      const knowsRules = hasLevel(view.table("nodes").get(session.nodeId), featureLevels.frontDoor);
      const [before, text] = [this.#sent.get(session), JSON.stringify(settings)];
      const isComplete = before?.knowsRules !== knowsRules;
      if (!isComplete && before?.settings === text && !hasChanges) continue;
      this.#sent.set(session, { settings: text, knowsRules });
      const changed = isComplete ? [...this.#services.items.values()] : services.put;
      session.channel.send({
        kind: "http",
        isComplete,
        settings,
        hosts: isComplete ? [...this.#hosts.items.values()] : hosts.put,
        services: knowsRules ? changed : changed.map(closeIfRuled),
        removedHosts: isComplete ? [] : hosts.removed,
        removedServices: isComplete ? [] : services.removed,
      });
    }
  }

  #markStale({ table, before, after }: Change, view: View): boolean {
    switch (table) {
      case "services": {
        const [was, is] = [before, after].map(listClaimedHosts);
        const isRouted = Boolean(was?.length || is?.length);
        if (isRouted) this.#services.stale.add((after ?? before)?.id ?? "");
        const identify = (row: typeof before) => row && [row.spec.name, hasNeverStarted(row)];
        const isSame =
          isDeepEqual(identify(before), identify(after)) && hasSameLabels(before, after);
        if (isSame) return isRouted;
        for (const name of [before, after].flatMap((row) => row?.spec.name.toLowerCase() ?? [])) {
          for (const { id } of view.table("services").by("http-auth-service", name)) {
            this.#services.stale.add(id);
          }
        }
        for (const host of [...(was ?? []), ...(is ?? [])]) this.#hosts.stale.add(host);
        return this.#services.stale.size > 0;
      }
      case "httpHosts":
        this.#hosts.stale.add((after ?? before)?.name ?? "");
        return true;
      case "secrets":
        for (const name of [before, after].flatMap((row) => row?.spec.name.toLowerCase() ?? [])) {
          for (const { id } of view.table("services").by("http-secret", name)) {
            this.#services.stale.add(id);
          }
        }
        return this.#services.stale.size > 0;
      case "http":
        for (const row of [before, after]) {
          for (const host of Object.values(row?.settings.builtInHosts ?? {})) {
            if (host !== null) this.#hosts.stale.add(host);
          }
        }
        if (before?.settings.builtInHosts.dashboard !== after?.settings.builtInHosts.dashboard) {
          this.#markLoginsStale();
        }
        return true;
      case "issuers":
        this.#markLoginsStale();
        return this.#services.stale.size > 0;
      case "tasks":
        return isProxyTask(after ?? before ?? {});
      case "nodes":
        return after !== null && findProxyTask(view, after.id) !== undefined;
      default:
        return false;
    }
  }

  #markLoginsStale(): void {
    for (const { id, login } of this.#services.items.values()) {
      if (login !== undefined) this.#services.stale.add(id);
    }
  }
}

function hasActiveEntryNode(view: View): boolean {
  for (const { nodeId } of view.table("tasks").by("http-proxy", "all")) {
    const node = view.table("nodes").get(nodeId ?? "");
    if (node && node.spec.availability !== "drain" && isServingEntry(view, node)) return true;
  }
  return false;
}

/** Makes a node that is no entry node forget the keys that it may have. */
function revoke({ channel, nodeId }: NodeSession, view: View): void {
  const settings = toProxySettings(view, nodeId, false);
  const nothing = { hosts: [], services: [], removedHosts: [], removedServices: [] };
  channel.send({ kind: "http", isComplete: true, settings, ...nothing });
}
