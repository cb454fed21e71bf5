/**
 * Persists a node's swarm state, such as its identity and the managers' addresses, in
 * DATA_ROOT/swarm.
 */

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { isRoot, isValidChain, parseIdentity } from "../io/cluster/certificates.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { createNodeKeyFile, type LockableKeyFile } from "../io/cluster/node-key-file.ts";
import { removeDurably, writeFileAtomic } from "../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../io/files/checked-json.ts";
import { copyDurably, partSuffix } from "../io/files/copy-durably.ts";
import { listManagedEntries } from "../io/files/own-files.ts";
import { removeIfEmpty } from "../io/files/remove-tree.ts";
import type { InstantMs } from "../lib/clock.ts";
import { errorMessage, failure, type ShoalError } from "../lib/errors.ts";
import type { NodeRole } from "../model/node.ts";
import type { RightsSummary } from "../wire/node-rights.ts";
import type { ManagerAlternatives } from "../wire/session.ts";

/** The addresses that the user specified when the node joined or created the swarm. */
export interface RequestedAddresses {
  /** The value of `--advertise-addr`, or an empty string if it was not set. */
  readonly advertise: string;
  /** The value of `--data-path-addr`, or an empty string if it was not set. */
  readonly dataPath: string;
  /**
   * True if the advertised address belonged to this host. Otherwise it is an external address that
   * routes to this host, and it is never changed automatically.
   */
  readonly here: boolean;
}

export interface SwarmState {
  readonly version: 1;
  readonly nodeId: string;
  readonly clusterId: string;
  readonly role: NodeRole;
  readonly raftId: string | null;
  /**
   * True once the log of `raftId` has been created. From then on this manager may have voted, so a
   * missing log is an error.
   */
  readonly raftBegun: boolean;
  /** A Raft ID whose log has lost acknowledged entries. No manager runs with this ID again. */
  readonly outdatedRaftId?: string;
  /** The last known `host:port` addresses of the managers. */
  readonly managers: readonly string[];
  /** Absent if the leader runs an earlier release. */
  readonly managerAlternatives?: ManagerAlternatives | undefined;
  /** The `host:port` that this node dials for each manager that has alternatives. */
  readonly managerRoutes?: Readonly<Record<string, string>>;
  readonly listenHost: string;
  readonly listenPort: number;
  /** The `host:port` at which other nodes reach this one. */
  readonly clusterAddress: string;
  /** The address for overlay traffic. */
  readonly dataPathAddress: string;
  readonly dataPathPort: number;
  /**
   * The addresses that the user specified. Absent in state from earlier releases, in which case the
   * addresses are never changed automatically.
   */
  readonly asked?: RequestedAddresses;
  /** The last known managers and removed nodes. Absent if the leader runs an earlier release. */
  readonly rights?: RightsSummary | undefined;
  /** True once a manager has reported that this node was removed from the swarm. */
  readonly isRemoved?: boolean;
}
export interface SwarmFiles {
  /**
   * Loads the saved state, or returns null outside a swarm. The identity is null while the key file
   * is locked.
   */
  load(): Promise<{ readonly state: SwarmState; readonly identity: TlsIdentity | null } | null>;
  saveState(state: SwarmState): Promise<void>;
  saveIdentity(identity: TlsIdentity): Promise<void>;
  /** Removes the swarm's state, certificates, Raft log and worker database. */
  erase(): Promise<void>;
  /**
   * Copies the swarm directory, without the worker database, to a new directory next to it. Returns
   * the copy's path.
   */
  createSafetyCopy(now: InstantMs): Promise<string>;
  /** Returns the log directory of a Raft ID. A log is never reused under another ID. */
  raftDirectory(raftId: string): string;
  /** Removes the logs of all Raft IDs except `raftId`. Null removes all logs. */
  removeOtherLogs(raftId: string | null): Promise<void>;
  readonly workerDirectory: string;
  /** The file with this node's WireGuard keys and its peers. */
  readonly meshFile: string;
  /** The file with this node's key and certificate, and the data keys of its Raft log. */
  readonly keyFile: LockableKeyFile;
}

const copyPrefix = "swarm-before-";

/** Returns the paths of the existing copies that `createSafetyCopy` made. */
export async function listSafetyCopies(dataRoot: string): Promise<readonly string[]> {
  const names = await readdir(dataRoot);
  return names
    .filter((name) => name.startsWith(copyPrefix) && !name.endsWith(partSuffix))
    .sort()
    .map((name) => join(dataRoot, name));
}

/** Provides access to the swarm's files in `dataRoot`. */
export function swarmFiles(dataRoot: string): SwarmFiles {
  const root = join(dataRoot, "swarm");
  const statePath = join(root, "state.json");
  const certificates = join(root, "certificates");
  const paths = {
    ca: join(certificates, "swarm-root-ca.crt"),
    // The key and the certificate share one file, so that a crash cannot leave a mismatched pair.
    node: join(certificates, "swarm-node.pem"),
  };
  const keyFile = createNodeKeyFile(paths.node);
  return {
    keyFile,
    raftDirectory: (raftId) => join(root, `raft-${raftId}`),
    async removeOtherLogs(raftId) {
      // Remove the keys first, so that any log data that remains on the device is unreadable.
      if (raftId === null) await keyFile.saveDataKeys(null);
      for (const name of await listManagedEntries(root, "swarm")) {
        if (name.startsWith("raft-") && name !== `raft-${raftId}`) {
          await removeDurably(join(root, name));
        }
      }
    },
    workerDirectory: join(root, "worker"),
    meshFile: join(root, "mesh.json"),
    async load() {
      const state = await readChecked(statePath);
      if (state === null) return null;
      checkState(state, statePath);
      const caPem = await readCertificateFile(paths.ca);
      await readCertificateFile(paths.node);
      if (await keyFile.isLocked()) return { state, identity: null };
      const node = await keyFile.text();
      const identity = { caPem, ...splitPem(node, paths.node) };
      checkIdentity(identity, state, paths);
      return { state, identity };
    },
    saveState: (state) => writeChecked(statePath, state),
    async saveIdentity(identity) {
      await writeFileAtomic(paths.ca, identity.caPem, 0o644);
      await keyFile.saveIdentity(identity.keyPem, identity.certificatePem);
    },
    async createSafetyCopy(now) {
      const timestamp = new Date(now)
        .toISOString()
        .replace(/\.\d+Z$/, "Z")
        .replaceAll(":", "");
      const copy = join(dataRoot, `${copyPrefix}${timestamp}`);
      await copyDurably(root, copy, (path) => path !== join(root, "worker"));
      return copy;
    },
    async erase() {
      // Remove the state first, because the other files are ignored without it.
      await removeDurably(statePath);
      for (const name of await listManagedEntries(certificates, "swarm/certificates")) {
        await removeDurably(join(certificates, name));
      }
      for (const name of await listManagedEntries(root, "swarm")) {
        if (name !== "certificates") await removeDurably(join(root, name));
      }
      // Keep any files that the operator has stored here, and any disk that is mounted here.
      await removeIfEmpty(certificates);
      await removeIfEmpty(root);
      keyFile.forgetUnlockKey();
    },
  };
}

function splitPem(
  text: string,
  path: string,
): { readonly keyPem: string; readonly certificatePem: string } {
  const extractBlocks = (kind: string): string => {
    const pattern = new RegExp(`-----BEGIN ${kind}-----[^-]+-----END ${kind}-----\\n?`, "g");
    // Cross-signed root certificates may follow the node's own certificate.
    const found = text.match(pattern);
    if (found !== null) return found.join("");
    throw invalidCertificateFileError(path, `it holds no ${kind.toLowerCase()}`);
  };
  return { keyPem: extractBlocks("PRIVATE KEY"), certificatePem: extractBlocks("CERTIFICATE") };
}

async function readCertificateFile(path: string): Promise<string> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    throw invalidCertificateFileError(path, errorMessage(error), error);
  }
}

/**
 * Detects a corrupt file or another node's certificate at startup, instead of much later in a TLS
 * handshake.
 */
function checkIdentity(
  identity: TlsIdentity,
  state: SwarmState,
  paths: { readonly ca: string; readonly node: string },
): void {
  if (!isRoot(identity.caPem))
    throw invalidCertificateFileError(paths.ca, "it is damaged, or is not a root certificate");
  const { certificatePem, keyPem, caPem } = identity;
  if (!isValidChain(caPem, certificatePem, keyPem)) {
    throw invalidCertificateFileError(
      paths.node,
      `its key or certificate is damaged, or was not issued by the root in ${paths.ca}`,
    );
  }
  const certificateIdentity = parseIdentity(certificatePem);
  if (
    certificateIdentity?.nodeId !== state.nodeId ||
    certificateIdentity.clusterId !== state.clusterId
  ) {
    throw invalidCertificateFileError(
      paths.node,
      `the certificate does not belong to node ${state.nodeId}`,
    );
  }
}

/** Returns the error for an unusable certificate file, including the two ways to recover. */
function invalidCertificateFileError(path: string, reason: string, cause?: unknown): ShoalError {
  return failure(
    "internal",
    `reading ${path}: ${reason}; this node cannot authenticate to its swarm. Restore the file from a backup, or remove ${join(path, "../..")} and join again as a new node (then remove the old one with \`docker node rm\`)`,
    cause,
  );
}

function checkState(value: unknown, path: string): asserts value is SwarmState {
  const state = value as Partial<SwarmState> | null;
  const texts = [state?.nodeId, state?.clusterId, state?.clusterAddress, state?.dataPathAddress];
  if (
    state?.version !== 1 ||
    !texts.every((text) => typeof text === "string") ||
    (state.role !== "manager" && state.role !== "worker") ||
    !Array.isArray(state.managers)
  ) {
    throw failure(
      "internal",
      `reading ${path}: it is damaged or has an unsupported version; restore it from a backup, or remove ${path} to leave the swarm (the node must then be removed with \`docker node rm\` and join again)`,
    );
  }
}
