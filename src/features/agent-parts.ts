/** The features that join a node's agent (worker/agent-part.ts). Their hooks run in this order. */

import type { LogAssignment } from "../wire/logs.ts";
import type { RebootOrder } from "../wire/session.ts";
import type { AgentContext, AgentPart } from "../worker/agent-part.ts";
import { type StackHost, StackOrdersPart } from "./expiry/node/agent-part.ts";
import type { AgentProxy } from "./http/node/agent-part.ts";
import { createHttpPart } from "./http/node/agent-part.ts";
import { createImageCopiesPart, type WatchImages } from "./image-copies/node/agent-part.ts";
import { createLogsPart } from "./logs/node/agent-part.ts";
import { createRebootPart } from "./maintenance/node/agent-part.ts";
import { createMeshPart } from "./mesh/node/agent-part.ts";
import type { AgentMesh } from "./mesh/node/node-mesh.ts";
import { createScalingPart } from "./scaling/node/agent-part.ts";
import type { LoadSources } from "./scaling/node/reporter.ts";
import { createSleepPart } from "./sleep/node/agent-part.ts";
import type { SleepHost } from "./sleep/node/sleep-agent.ts";
import { VolumesPart } from "./volumes/node/agent-part.ts";
import type { VolumeHost } from "./volumes/node/volume-host.ts";

/** What the features need from the host. A node lacks each feature whose adapter is absent. */
export interface FeatureHosts {
  readonly volumeHost?: VolumeHost;
  readonly stackHost?: StackHost;
  readonly httpProxy?: AgentProxy;
  readonly mesh?: AgentMesh;
  readonly loadSources?: LoadSources;
  readonly sleepHost?: SleepHost;
  readonly onLogAssignment?: (assignment: LogAssignment) => void;
  readonly watchImages?: WatchImages;
  readonly onReboot?: (order: RebootOrder) => void;
}

export function createAgentParts(hosts: FeatureHosts, context: AgentContext): readonly AgentPart[] {
  const sleep = hosts.sleepHost && createSleepPart(hosts.sleepHost, context);
  const connections = sleep && { countConnections: sleep.countConnections };
  const volumes = hosts.volumeHost && new VolumesPart(hosts.volumeHost, context);
  const volumeJobsEnded = async () => await volumes?.reconciler.jobsEnded();
  return [
    volumes,
    hosts.stackHost && new StackOrdersPart(hosts.stackHost, context, volumeJobsEnded),
    sleep,
    hosts.httpProxy && createHttpPart(hosts.httpProxy, context),
    hosts.loadSources && createScalingPart({ ...hosts.loadSources, ...connections }, context),
    hosts.onLogAssignment && createLogsPart(hosts.onLogAssignment),
    hosts.mesh && createMeshPart(hosts.mesh, context),
    hosts.watchImages && createImageCopiesPart(hosts.watchImages, context),
    hosts.onReboot && createRebootPart(hosts.onReboot),
  ].filter((part) => part !== undefined);
}
