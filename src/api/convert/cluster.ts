/** Converts swarm settings to and from Docker's JSON. */

import type { InitRequest, JoinSwarmRequest } from "../../backend/swarm.ts";
import { failure } from "../../lib/errors.ts";
import type { Cluster, ClusterSpec, ExternalCa } from "../../model/cluster.ts";
import {
  defaultClusterSpec,
  defaultDataPathPort,
  defaultSubnetSize,
} from "../../model/defaults.ts";
import { writeClusterTls } from "./certificate.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { readAvailability } from "./node.ts";
import { omitEmpty } from "./omit-empty.ts";
import { writeMeta } from "./stored.ts";

const defaultListenAddress = "0.0.0.0:2377";

/**
 * The heartbeat period that GET /swarm reports until a user sets one. `docker swarm update` sends
 * back every value that it read, so the extra nanosecond distinguishes the default from an explicit
 * `--dispatcher-heartbeat 5s`.
 */
const unsetHeartbeatNs = defaultClusterSpec.heartbeatPeriodNs + 1;

/** Reads the body of `swarm init`. */
export function readInitRequest(body: unknown): InitRequest {
  const fields = GoJsonReader.root(body, "swarm init", "InitRequest");
  const spec = readSpec(fields.object("Spec") ?? GoJsonReader.root(null, "swarm init", "Spec"));
  const autoLock = fields.flag("AutoLockManagers") || (spec.autoLockManagers ?? false);
  const request: InitRequest = {
    listenAddress: fields.text("ListenAddr") || defaultListenAddress,
    advertiseAddress: fields.text("AdvertiseAddr"),
    dataPathAddress: fields.text("DataPathAddr"),
    dataPathPort: readDataPathPort(fields),
    forceNewCluster: fields.flag("ForceNewCluster"),
    autoLockManagers: autoLock,
    availability: readAvailability(fields.text("Availability") || "active"),
    addressPools: fields.strings("DefaultAddrPool"),
    subnetSize: fields.number("SubnetSize", "uint64") || defaultSubnetSize,
    spec: { ...spec, ...(autoLock && { autoLockManagers: true }) },
  };
  fields.rejectUnknownFields();
  return request;
}

function readDataPathPort(fields: GoJsonReader): number {
  const port = fields.number("DataPathPort", "uint64");
  if (port === 0) return defaultDataPathPort;
  if (port < 1024 || port > 49_151) {
    throw failure("invalid", `Datapath port number is not in valid range (1024-49151) : ${port}`);
  }
  return port;
}

/** Reads the body of `swarm join`. */
export function readJoinRequest(body: unknown): JoinSwarmRequest {
  const fields = GoJsonReader.root(body, "swarm join", "JoinRequest");
  const request: JoinSwarmRequest = {
    listenAddress: fields.text("ListenAddr") || defaultListenAddress,
    advertiseAddress: fields.text("AdvertiseAddr"),
    dataPathAddress: fields.text("DataPathAddr"),
    remoteAddresses: fields.strings("RemoteAddrs"),
    joinToken: fields.text("JoinToken"),
    availability: readAvailability(fields.text("Availability") || "active"),
  };
  fields.rejectUnknownFields();
  if (request.remoteAddresses.length === 0) {
    throw failure("invalid", "at least 1 RemoteAddr is required to join");
  }
  return request;
}

/** Reads the body of `swarm update`. Omitted fields keep their current values. */
export function readClusterSpec(body: unknown, current: ClusterSpec): ClusterSpec {
  return { ...current, ...readSpec(GoJsonReader.root(body, "swarm update", "Spec")) };
}

/**
 * Returns the root certificate and key from the body of `swarm update`, or empty strings if they
 * are absent.
 */
export function readSigningCa(body: unknown): {
  readonly certificatePem: string;
  readonly keyPem: string;
} {
  const ca = GoJsonReader.root(body, "swarm update", "Spec").object("CAConfig");
  return {
    certificatePem: ca?.text("SigningCACert") ?? "",
    keyPem: ca?.text("SigningCAKey") ?? "",
  };
}

/**
 * Returns only the fields that were specified. For most fields, zero means unspecified
 * (daemon/cluster/convert/swarm.go in moby).
 */
function readSpec(fields: GoJsonReader): Partial<ClusterSpec> {
  const orchestration = fields.object("Orchestration");
  const raft = fields.object("Raft");
  const dispatcher = fields.object("Dispatcher");
  const ca = fields.object("CAConfig");
  const taskDefaults = fields.object("TaskDefaults");
  const encryption = fields.object("EncryptionConfig");
  // These fields are read by readSigningCa().
  ca?.ignore("SigningCACert", "SigningCAKey");
  taskDefaults?.rejectIfSet("LogDriver", "default log drivers");
  const heartbeatNs = dispatcher?.number("HeartbeatPeriod") || null;
  const heartbeatIsSet = heartbeatNs === null ? null : heartbeatNs !== unsetHeartbeatNs;
  const hasLabels = fields.has("Labels");
  const labels = fields.textMap("Labels");
  const specified: { -readonly [K in keyof ClusterSpec]?: ClusterSpec[K] | null } = {
    name: fields.textOrNull("Name"),
    labels: hasLabels ? labels : null,
    taskHistoryLimit: orchestration?.numberOrNull("TaskHistoryRetentionLimit") ?? null,
    snapshotInterval: raft?.number("SnapshotInterval", "uint64") || null,
    keepOldSnapshots: raft?.numberOrNull("KeepOldSnapshots", "uint64") ?? null,
    logEntriesForSlowFollowers: raft?.number("LogEntriesForSlowFollowers", "uint64") || null,
    electionTick: raft?.number("ElectionTick") || null,
    heartbeatTick: raft?.number("HeartbeatTick") || null,
    heartbeatPeriodNs:
      heartbeatIsSet === false ? defaultClusterSpec.heartbeatPeriodNs : heartbeatNs,
    heartbeatIsSet,
    nodeCertExpiryNs: ca?.number("NodeCertExpiry") || null,
    externalCas: ca === null ? null : ca.objects("ExternalCAs", readExternalCa),
    forceRotate: ca?.number("ForceRotate", "uint64") || null,
    autoLockManagers: encryption?.flagOrNull("AutoLockManagers") ?? null,
  };
  for (const section of [orchestration, raft, dispatcher, ca, taskDefaults, encryption, fields]) {
    section?.rejectUnknownFields();
  }
  return Object.fromEntries(
    Object.entries(specified).filter(([, value]) => value !== null),
  ) as Partial<ClusterSpec>;
}

function readExternalCa(fields: GoJsonReader): ExternalCa {
  const protocol = fields.text("Protocol") || "cfssl";
  if (protocol !== "cfssl") throw failure("invalid", `invalid protocol: "${protocol}"`);
  const external = {
    url: fields.text("URL"),
    options: fields.textMap("Options"),
    certificatePem: fields.text("CACert"),
  };
  fields.rejectUnknownFields();
  return external;
}

/** Returns the ClusterInfo that `docker info` shows, which is the swarm without its join tokens. */
export function writeClusterInfo(cluster: Cluster): object {
  return {
    ...writeMeta(cluster),
    Spec: writeClusterSpec(cluster.spec),
    TLSInfo: writeClusterTls(cluster),
    RootRotationInProgress: cluster.nextRoot != null,
    DefaultAddrPool: cluster.addressPools,
    SubnetSize: cluster.subnetSize,
    DataPathPort: cluster.dataPathPort,
  };
}

/** Returns the swarm with its join tokens. Clients read this before they send an update. */
export function writeSwarm(cluster: Cluster): object {
  const { spec } = cluster;
  const isDefault = spec.heartbeatPeriodNs === defaultClusterSpec.heartbeatPeriodNs;
  const isUnset = isDefault && spec.heartbeatIsSet !== true;
  const reportedSpec = isUnset ? { ...spec, heartbeatPeriodNs: unsetHeartbeatNs } : spec;
  return {
    ...writeClusterInfo({ ...cluster, spec: reportedSpec }),
    JoinTokens: { Worker: cluster.joinTokens.worker, Manager: cluster.joinTokens.manager },
  };
}

function writeClusterSpec(spec: ClusterSpec): object {
  return {
    Name: spec.name,
    Labels: spec.labels,
    Orchestration: { TaskHistoryRetentionLimit: spec.taskHistoryLimit },
    Raft: {
      ...omitEmpty({ SnapshotInterval: spec.snapshotInterval }),
      KeepOldSnapshots: spec.keepOldSnapshots,
      ...omitEmpty({ LogEntriesForSlowFollowers: spec.logEntriesForSlowFollowers }),
      ElectionTick: spec.electionTick,
      HeartbeatTick: spec.heartbeatTick,
    },
    Dispatcher: omitEmpty({ HeartbeatPeriod: spec.heartbeatPeriodNs }),
    CAConfig: omitEmpty({
      NodeCertExpiry: spec.nodeCertExpiryNs,
      ExternalCAs: (spec.externalCas ?? []).map(({ url, options, certificatePem }) => ({
        Protocol: "cfssl",
        URL: url,
        Options: options,
        CACert: certificatePem,
      })),
      ForceRotate: spec.forceRotate ?? 0,
    }),
    TaskDefaults: {},
    EncryptionConfig: { AutoLockManagers: spec.autoLockManagers },
  };
}
