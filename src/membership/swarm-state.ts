/** The node's swarm state over restarts: its identity, and the managers' addresses. Files under DATA_ROOT/swarm. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { isRoot, isValidChain, parseIdentity } from "../io/cluster/certificates.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { type LockableKeyFile, nodeKeyFile } from "../io/cluster/node-key-file.ts";
import { removeDurably, writeFileAtomic } from "../io/files/atomic-files.ts";
import { readChecked, writeChecked } from "../io/files/checked-json.ts";
import { copyDurably, partSuffix } from "../io/files/copy-durably.ts";
import { ownEntries } from "../io/files/own-files.ts";
import { removeIfEmpty } from "../io/files/remove-tree.ts";
import type { InstantMs } from "../lib/clock.ts";
import { errorMessage, failure, type ShoalError } from "../lib/errors.ts";
import type { NodeRole } from "../model/node.ts";
import type { RightsSummary } from "../wire/node-rights.ts";

/** How a node's addresses were asked for when it came into the swarm. */
export interface AskedAddresses {
  /** `--advertise-addr` as it was given; empty: none was. */
  readonly advertise: string;
  /** `--data-path-addr` likewise. */
  readonly dataPath: string;
  /** The advertised address was one of this machine's own. Otherwise it is one outside that leads here, and stays. */
  readonly here: boolean;
}

export interface SwarmState {
  readonly version: 1;
  readonly nodeId: string;
  readonly clusterId: string;
  readonly role: NodeRole;
  readonly raftId: string | null;
  /** The log of `raftId` was made, and this manager may have voted: without it, it has lost what others rely on. */
  readonly raftBegun: boolean;
  /** `host:port` of the managers, as last heard. */
  readonly managers: readonly string[];
  readonly listenHost: string;
  readonly listenPort: number;
  /** `host:port` under which others reach this node. */
  readonly clusterAddress: string;
  /** IPv4 for VXLAN frames. */
  readonly dataPathAddress: string;
  readonly dataPathPort: number;
  /** Absent in the state of earlier releases: the addresses stay as they are. */
  readonly asked?: AskedAddresses;
  /** The managers and the removed nodes, as last heard. Absent under a leader of an earlier release. */
  readonly rights?: RightsSummary | undefined;
}
export interface SwarmFiles {
  /** The identity is null while the key file is locked. */
  load(): Promise<{ readonly state: SwarmState; readonly identity: TlsIdentity | null } | null>;
  saveState(state: SwarmState): Promise<void>;
  saveIdentity(identity: TlsIdentity): Promise<void>;
  /** Forgets the swarm: certificates, Raft log, worker database. */
  erase(): Promise<void>;
  /** Copies what a manager is made of, but not its worker's database, to a new folder beside the swarm's; answers its path. */
  copyAside(now: InstantMs): Promise<string>;
  /** The log of one Raft id: another id never reads it. */
  raftDirectory(raftId: string): string;
  /** Removes the logs of Raft ids that this node no longer has; null: all. */
  removeOtherLogs(raftId: string | null): Promise<void>;
  readonly workerDirectory: string;
  /** This node's key and certificate, and the data keys of its Raft log. */
  readonly keyFile: LockableKeyFile;
}

const copyPrefix = "swarm-before-";

/** Paths of the copies that copyAside() made and nobody removed. */
export async function copiesAside(dataRoot: string): Promise<readonly string[]> {
  const names = await readdir(dataRoot);
  return names
    .filter((name) => name.startsWith(copyPrefix) && !name.endsWith(partSuffix))
    .sort()
    .map((name) => join(dataRoot, name));
}

/** The swarm's files below `dataRoot`. */
export function swarmFiles(dataRoot: string): SwarmFiles {
  const root = join(dataRoot, "swarm");
  const statePath = join(root, "state.json");
  const certificates = join(root, "certificates");
  const paths = {
    ca: join(certificates, "swarm-root-ca.crt"),
    // Key and certificate in one file: a crash leaves a pair that belongs together.
    node: join(certificates, "swarm-node.pem"),
  };
  const keyFile = nodeKeyFile(paths.node);
  return {
    keyFile,
    raftDirectory: (raftId) => join(root, `raft-${raftId}`),
    async removeOtherLogs(raftId) {
      // First the keys: what of the files is not overwritten on the device is unreadable then.
      if (raftId === null) await keyFile.saveDataKeys(null);
      for (const name of await ownEntries(root, "swarm")) {
        if (name.startsWith("raft-") && name !== `raft-${raftId}`) {
          await removeDurably(join(root, name));
        }
      }
    },
    workerDirectory: join(root, "worker"),
    async load() {
      const state = await readChecked(statePath);
      if (state === null) return null;
      checkState(state, statePath);
      const caPem = await read(paths.ca);
      await read(paths.node);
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
    async copyAside(now) {
      const moment = new Date(now)
        .toISOString()
        .replace(/\.\d+Z$/, "Z")
        .replaceAll(":", "");
      const copy = join(dataRoot, `${copyPrefix}${moment}`);
      await copyDurably(root, copy, (path) => path !== join(root, "worker"));
      return copy;
    },
    async erase() {
      // The state goes first: without it the rest means nothing.
      await removeDurably(statePath);
      for (const name of await ownEntries(certificates, "swarm/certificates")) {
        await removeDurably(join(certificates, name));
      }
      for (const name of await ownEntries(root, "swarm")) {
        if (name !== "certificates") await removeDurably(join(root, name));
      }
      // Files that the operator keeps here stay, and so does a disk that is mounted here.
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
  const block = (kind: string): string => {
    const pattern = new RegExp(`-----BEGIN ${kind}-----[^-]+-----END ${kind}-----\\n?`, "g");
    // Bridges between root certificates follow the node's own one.
    const found = text.match(pattern);
    if (found !== null) return found.join("");
    throw unusable(path, `it holds no ${kind.toLowerCase()}`);
  };
  return { keyPem: block("PRIVATE KEY"), certificatePem: block("CERTIFICATE") };
}

async function read(path: string): Promise<string> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    throw unusable(path, errorMessage(error), error);
  }
}

/** A flipped bit or a file of another node is found here, not by the handshake of some peer much later. */
function checkIdentity(
  identity: TlsIdentity,
  state: SwarmState,
  paths: { readonly ca: string; readonly node: string },
): void {
  if (!isRoot(identity.caPem)) throw unusable(paths.ca, "it is damaged, or no root certificate");
  const { certificatePem, keyPem, caPem } = identity;
  if (!isValidChain(caPem, certificatePem, keyPem)) {
    throw unusable(
      paths.node,
      `its key or certificate is damaged, or not of the root in ${paths.ca}`,
    );
  }
  const holder = parseIdentity(certificatePem);
  if (holder?.nodeId !== state.nodeId || holder.clusterId !== state.clusterId) {
    throw unusable(paths.node, `it is the certificate of another node than ${state.nodeId}`);
  }
}

/** Why a certificate's file cannot be used, and the two ways out. */
function unusable(path: string, why: string, cause?: unknown): ShoalError {
  return failure(
    "internal",
    `reading ${path}: ${why}; this node cannot prove who it is in its swarm. Restore the file from a backup, or remove ${join(path, "../..")} and join again as a new node (then remove the old one with \`docker node rm\`)`,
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
      `reading ${path}: it is damaged or of another version; restore it from a backup, or remove ${path} to leave the swarm (the node must then be removed with \`docker node rm\` and join again)`,
    );
  }
}
