/** This node's audit log, and the query that merges it with the logs of the other managers. */

import { request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { type AuditBackend, auditPath } from "../../../backend/access.ts";
import { openEngineConnection } from "../../../io/cluster/client.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { dialNode } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import {
  type AuditEntry,
  type AuditPage,
  type AuditQuery,
  mergeAuditPages,
} from "../model/audit.ts";
import { AuditFile } from "./adapters/audit-file.ts";

/** The time that another manager has to search its log. */
const requestTimeoutMs = 20_000;

export interface AuditLogOptions {
  readonly dataRoot: string;
  readonly hostname: string;
  readonly swarm: Pick<SwarmNode, "managerOrNull" | "state" | "identity">;
  readonly log: Log;
}

export class AuditLog implements AuditBackend {
  readonly #options: AuditLogOptions;
  readonly #file: AuditFile;
  /** Any client or a compromised task can cause these entries, so they must not displace the others. */
  readonly #unauthenticatedFile: AuditFile;
  #lostEntries = 0;
  #lastError: string | null = null;

  constructor(options: AuditLogOptions) {
    this.#options = options;
    this.#file = new AuditFile(join(options.dataRoot, "audit", "audit.log"));
    this.#unauthenticatedFile = new AuditFile(
      join(options.dataRoot, "audit", "unauthenticated.log"),
    );
  }

  /** The number of entries that could not be written since the daemon started. */
  get lostEntries(): number {
    return this.#lostEntries;
  }

  write({ Time, ...fields }: Omit<AuditEntry, "Node">): void {
    const isUntrusted =
      fields.Missing && (fields.Status === 401 || ["task", "login"].includes(fields.Via));
    const file = isUntrusted ? this.#unauthenticatedFile : this.#file;
    try {
      file.append({ Time, Node: this.#options.hostname, ...fields });
      this.#lastError = null;
    } catch (error) {
      if (this.#lastError === null) {
        this.#options.log.error({ error: errorMessage(error) }, "writing the audit log failed");
      }
      this.#lostEntries += 1;
      this.#lastError = errorMessage(error);
    }
  }

  async read(query: AuditQuery, isLocal: boolean): Promise<AuditPage> {
    const { swarm } = this.#options;
    // The local rows are used, because the log is needed most when the swarm has no quorum.
    const nodes = swarm.managerOrNull()?.store.view().table("nodes").by("manager", "yes") ?? [];
    const others = isLocal ? [] : [...nodes].filter(({ id }) => id !== swarm.state()?.nodeId);
    return mergeAuditPages(
      await Promise.all([
        this.#file.read(query),
        this.#unauthenticatedFile.read(query),
        ...others.map((node) =>
          this.#readRemote(node, query).catch((error: unknown) => ({
            Entries: [],
            Truncated: false,
            Unreachable: [
              { Node: node.description?.hostname || node.id, Error: errorMessage(error) },
            ],
          })),
        ),
      ]),
    );
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    if (this.#lastError === null) return [];
    return [
      `WARNING: the last write to the audit log failed (lost entries: ${this.#lostEntries}): ${this.#lastError}`,
    ];
  }

  close(): void {
    this.#file.close();
    this.#unauthenticatedFile.close();
  }

  async #readRemote(node: Node, query: AuditQuery): Promise<AuditPage> {
    if (isBelowLevel(node, featureLevels.accessControl)) {
      throw new Error("it runs an earlier release that has no audit log");
    }
    const identity = this.#options.swarm.identity();
    const connection = await openEngineConnection(
      dialNode(this.#options.swarm.state(), node),
      identity,
      node.id,
    );
    try {
      return await new Promise((resolve, reject) => {
        request({
          path: `${auditPath}?${new URLSearchParams({ ...query })}`,
          createConnection: () => connection,
          signal: AbortSignal.timeout(requestTimeoutMs),
          headers: { connection: "close" },
        })
          .on("error", reject)
          .once("response", (response) => {
            if (response.statusCode === 200) resolve(json(response) as Promise<AuditPage>);
            else reject(new Error(`it responded with status ${response.statusCode}`));
          })
          .end();
      });
    } finally {
      connection.destroy();
    }
  }
}
