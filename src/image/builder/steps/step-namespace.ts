/** Decides the user namespace of a build's commands, and explains the failures that it causes. */

import type { BuildUserNamespace } from "../../../backend/builds.ts";
import { failure } from "../../../lib/errors.ts";
import { findLastId, toHostId } from "../../../model/id-mapping.ts";
import type {
  IdMapping,
  UserNamespaceRequest,
  UserNamespaceSupport,
} from "../../../model/user-namespace.ts";
import type { BuildReport } from "../report.ts";
import type { Owner } from "./owners.ts";

export interface NodeUserNamespaces {
  support(): Promise<UserNamespaceSupport>;
  mappingFor(request: UserNamespaceRequest | undefined): Promise<IdMapping | undefined>;
}

export interface StepNamespace {
  /** Without a request, the step follows the daemon's `userns-remap`. */
  readonly request: UserNamespaceRequest | undefined;
  /** Undefined if the step has the host's IDs. */
  readonly mapping: IdMapping | undefined;
}

export class StepNamespaces {
  readonly #node: NodeUserNamespaces;
  readonly #wanted: BuildUserNamespace | undefined;
  readonly #report: Pick<BuildReport, "warn">;
  readonly #reportedProblems = new Set<string>();

  constructor(
    node: NodeUserNamespaces,
    wanted: BuildUserNamespace | undefined,
    report: Pick<BuildReport, "warn">,
  ) {
    this.#node = node;
    this.#wanted = wanted;
    this.#report = report;
  }

  /** Throws if the step needs a namespace that it cannot have. */
  async choose(networkMode: string): Promise<StepNamespace> {
    if (this.#wanted === undefined) return await this.#resolve(undefined);
    const { stack, isRequired } = this.#wanted;
    const { problem: nodeProblem } = await this.#node.support();
    if (nodeProblem === null && networkMode !== "host")
      return await this.#resolve({ kind: "private", owner: `build:${stack}` });
    const problem =
      nodeProblem === null
        ? "the step uses the host's network"
        : `this node cannot use user namespaces: ${nodeProblem}`;
    if (isRequired) {
      const advice = nodeProblem === null ? "use the default network" : "build on another node";
      const message = `the builds of stack ${stack} must run in a user namespace, but ${problem}; ${advice}`;
      throw failure("forbidden", message);
    }
    const namespace = await this.#resolve(undefined);
    if (namespace.mapping === undefined && !this.#reportedProblems.has(problem)) {
      this.#reportedProblems.add(problem);
      await this.#report.warn(`RUN has the host's user IDs, because ${problem}`);
    }
    return namespace;
  }

  async #resolve(request: UserNamespaceRequest | undefined): Promise<StepNamespace> {
    return { request, mapping: await this.#node.mappingFor(request) };
  }
}

/** Returns the host's IDs for the `uid` and `gid` options of a mount. */
export function toHostOwner(owner: Owner, mapping: IdMapping | undefined): Owner {
  if (mapping === undefined) return owner;
  const shift = (option: keyof Owner) => {
    const [id, ranges] = [owner[option], mapping[`${option}s`]];
    const hostId = toHostId(ranges, id);
    if (hostId !== null) return hostId;
    throw failure(
      "invalid",
      `invalid mount option ${option}=${id}: the step's user namespace has the IDs 0 to ${findLastId(ranges)}; use one of them`,
    );
  };
  return { uid: shift("uid"), gid: shift("gid") };
}

/** Returns advice if the command or the end of its output points to an ID that is not mapped. */
export function explainUnmappedId(
  command: string,
  output: string,
  mapping: IdMapping | undefined,
): string | null {
  if (mapping === undefined) return null;
  const lastId = Math.min(findLastId(mapping.uids), findLastId(mapping.gids));
  // The kernel answers EINVAL to such an ID, and EOVERFLOW to a change of a file that has one.
  const hasSymptom = output
    .split("\n")
    .some(
      (line) =>
        /value too large for|EOVERFLOW/i.test(line) ||
        (/invalid argument|EINVAL/i.test(line) &&
          /chown|chgrp|owner|group|[ug]id|user/i.test(line)),
    );
  const namesId =
    /\b(useradd|adduser|usermod|chown)\b/.test(command) &&
    (command.match(/(?<=[\s=:])\d{5,10}(?=[\s:]|$)/g) ?? []).some((id) => Number(id) > lastId);
  if (!hasSymptom && !namesId) return null;
  return `The step ran in a user namespace, which has only the user and group IDs 0 to ${lastId}. If it failed on a higher ID, use a lower one, extract archives with "tar --no-same-owner", or build the image elsewhere and push it to a registry.`;
}
