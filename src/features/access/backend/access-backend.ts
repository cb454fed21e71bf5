/** Authenticates users, and creates the backend that serves one caller's request. */

import type {
  AccessBackend,
  OnCommit,
  RegistryToken,
  TaskContainer,
} from "../../../backend/access.ts";
import type { Backend } from "../../../backend/backend.ts";
import type { Principal, UserCredential } from "../../../backend/requests.ts";
import type { RequestHooks } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { getTaskLabels, lookUp, requireCluster } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { adviseOnServiceName } from "../../../manager/control/container-advice.ts";
import { findTaskByContainer } from "../../../manager/control/task-containers.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { taskName } from "../../../model/task.ts";
import { checkRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { authenticate } from "../control/authenticate.ts";
import { checkActions, checkTaskAccess } from "../control/check.ts";
import { findNameOwner } from "../control/image-names.ts";
import { restrictView } from "../control/visibility.ts";
import {
  AccessDenied,
  discoveryUser,
  getStack,
  notFoundError,
  type User,
  type UserSpec,
} from "../model/user.ts";
import { createNodeDiscovery, createSwarmDiscovery } from "./discovery-backend.ts";
import type { ImageHost } from "./image-host.ts";
import { PrincipalWatcher } from "./principal-watcher.ts";
import { createRegistryToken, readRegistryToken } from "./registry-tokens.ts";
import { restrictBackend } from "./restricted-backend.ts";

export interface AccessOptions {
  readonly swarm: Pick<SwarmNode, "manager" | "managerOrNull" | "onManager">;
  readonly clock: Clock;
  /** It is absent on a node without an image store, on which only admins have images. */
  readonly imageHost?: ImageHost;
  /** Returns the backend whose reads and writes of rows pass through `hooks`. */
  readonly createBackend: (hooks: RequestHooks) => Backend;
}

export class AccessControl implements AccessBackend<Backend> {
  readonly #options: AccessOptions;
  readonly #watcher: PrincipalWatcher;
  /** A change to a user replaces the row, so a cached backend never has outdated rights. */
  readonly #readOnlyBackends = new WeakMap<User, Map<string, Backend>>();
  #swarmDiscovery: Backend | null = null;
  #nodeDiscovery: Backend | null = null;

  constructor(options: AccessOptions) {
    this.#options = options;
    this.#watcher = new PrincipalWatcher(options.swarm, options.clock);
  }

  async authenticate(credential: UserCredential): Promise<Principal> {
    // A client without a user's certificate must not cause any traffic between managers.
    if (credential.kind !== "untrusted") await this.#options.swarm.manager().raft.linearize();
    return authenticate(this.#view(), credential, this.#options.clock.now());
  }

  async authenticateRegistryToken(name: string, token: string): Promise<Principal> {
    const { swarm, clock } = this.#options;
    const [cluster] = swarm.managerOrNull()?.store.view().table("clusters").all() ?? [];
    const fingerprint = readRegistryToken(cluster?.userAuthority, token, clock.now());
    const principal = await this.authenticate({ kind: "sign-in", fingerprint });
    if (principal.user.spec.name === name) return principal;
    const message = `authentication failed: the token belongs to user ${principal.user.spec.name}`;
    throw new AccessDenied("unauthorized", "valid token", message);
  }

  issueRegistryToken({ certificate }: Principal): RegistryToken | null {
    const { userAuthority } = requireCluster(this.#view());
    if (certificate === null || userAuthority === undefined) return null;
    return createRegistryToken(userAuthority, certificate, this.#options.clock.now());
  }

  watch(principal: Principal, onChange: () => void): () => void {
    return this.#watcher.watch(principal, onChange);
  }

  scope(principal: Principal | null, onCommit: OnCommit | null): Backend {
    if (principal === null) return this.#options.createBackend({ ...(onCommit && { onCommit }) });
    if (principal.user === discoveryUser) {
      this.#swarmDiscovery ??= createSwarmDiscovery(this.#createReadOnlyBackend());
      return this.#swarmDiscovery;
    }
    // Logins do not replace the user's row, so the cache would keep a backend for each one.
    if (onCommit !== null || principal.identity)
      return this.#createUserBackend(principal, onCommit);
    // A backend issues tokens for its certificate.
    const backends = this.#readOnlyBackends.get(principal.user) ?? new Map<string, Backend>();
    const key = principal.certificate?.fingerprint ?? "";
    const backend = backends.get(key) ?? this.#createUserBackend(principal, null);
    this.#readOnlyBackends.set(principal.user, backends.set(key, backend));
    return backend;
  }

  scopeLocalDiscovery(): Backend {
    this.#nodeDiscovery ??= createNodeDiscovery(this.#createReadOnlyBackend());
    return this.#nodeDiscovery;
  }

  findTaskContainer(user: UserSpec, reference: string, isInteractive: boolean): TaskContainer {
    const view = this.#view();
    const task = findTaskByContainer(restrictView(view, user), reference);
    if (task === null) {
      const exists = this.describe("container", reference) !== null;
      const advice = adviseOnServiceName(restrictView(view, user), reference);
      if (advice !== null) throw failure("not-found", `No such container: ${reference}; ${advice}`);
      throw notFoundError(user, `No such container: ${reference}`, exists);
    }
    if (isInteractive) checkTaskAccess(user, view, task);
    const { containerId, state } = task.status;
    if (containerId === null) {
      throw failure("conflict", `task ${taskName(task)} has no container: ${state}`);
    }
    const stack = getStack(getTaskLabels(view, task)) ?? "";
    return { containerId, taskName: taskName(task), stack };
  }

  describe(kind: string, reference: string): { name: string; stack: string } | null {
    const view = this.#options.swarm.managerOrNull()?.store.view();
    if (view === undefined || reference === "") return null;
    if (kind === "stack") return { name: reference, stack: reference };
    if (kind === "volume") {
      const volume = findVolume(view, reference);
      return volume ? { name: volume.name, stack: getVolumeStack(view, volume) ?? "" } : null;
    }
    try {
      if (kind === "image" || kind === "build") {
        const hosts = this.#options.imageHost?.listRegistryHosts(view);
        return { name: reference, stack: findNameOwner(view, reference, hosts) ?? "" };
      }
      if (kind === "service" || kind === "network" || kind === "secret" || kind === "config") {
        const { name, labels } = lookUp(view, `${kind}s`, reference).spec;
        return { name, stack: getStack(labels) ?? "" };
      }
      if (kind !== "task" && kind !== "container") return null;
      const task =
        kind === "task" ? lookUp(view, "tasks", reference) : findTaskByContainer(view, reference);
      return task && { name: taskName(task), stack: getStack(getTaskLabels(view, task)) ?? "" };
    } catch {
      // The reference is unknown or ambiguous.
      return null;
    }
  }

  #createReadOnlyBackend(): Backend {
    return this.#options.createBackend({
      isSynchronized: true,
      review() {
        throw failure("internal", "a read-only request attempted a change");
      },
    });
  }

  #createUserBackend(principal: Principal, onCommit: OnCommit | null): Backend {
    const { user, credential, identity } = principal;
    const { clock, createBackend, imageHost: host } = this.#options;
    const isAdmin = user.spec.role === "admin";
    const backend = createBackend({
      user: user.spec,
      ...(identity && { identity }),
      isSynchronized: true,
      ...(onCommit && { onCommit }),
      ...(!isAdmin && { restrict: (view: View) => restrictView(view, user.spec) }),
      review(view, group) {
        if (onCommit === null) throw failure("internal", "a read-only request attempted a change");
        // The commit fails if the user's rights change before it is applied.
        const current = authenticate(view, credential, clock.now()).user;
        if (current.spec.role !== "admin") checkActions(current.spec, view, group);
        return [checkRow("users", current)];
      },
    });
    if (isAdmin) return backend;
    const issueToken = () => this.issueRegistryToken(principal)?.token ?? null;
    return restrictBackend(backend, user.spec, () => this.#view(), host && { host, issueToken });
  }

  #view(): View {
    return this.#options.swarm.manager().store.view();
  }
}
