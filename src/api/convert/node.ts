/** Converts nodes to and from Docker's JSON. */

import type { ManagerStatus } from "../../backend/nodes.ts";
import { extraTimeoutMs } from "../../features/distance/model/round-trip.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import { toResource } from "../../model/device-reservations.ts";
import { describedLevel } from "../../model/feature-level.ts";
import { logDrivers } from "../../model/log-options.ts";
import type { Availability, Node, NodeDescription, NodeRole, NodeSpec } from "../../model/node.ts";
import { currentConditions, describeCondition } from "../../model/node-conditions.ts";
import { writeNodeTls } from "./certificate.ts";
import { writeGenericResource } from "./generic-resource.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";
import { writeMeta } from "./stored.ts";

/** The built-in drivers of every node, which Docker lists as plugins. */
const plugins = [
  ...logDrivers.map((Name) => ({ Type: "Log", Name })),
  { Type: "Network", Name: "bridge" },
  { Type: "Network", Name: "host" },
  { Type: "Network", Name: "null" },
  { Type: "Network", Name: "overlay" },
  { Type: "Volume", Name: "local" },
];

/** Reads the body of `node update`. */
export function readNodeSpec(body: unknown): NodeSpec {
  const fields = GoJsonReader.root(body, "node update", "NodeSpec");
  const spec: NodeSpec = {
    name: fields.text("Name"),
    labels: fields.textMap("Labels"),
    role: readRole(fields.text("Role")),
    availability: readAvailability(fields.text("Availability")),
  };
  fields.rejectUnknownFields();
  return spec;
}

/** Parses an availability. Throws ShoalError("invalid") for an unknown value. */
export function readAvailability(text: string): Availability {
  const word = text.toLowerCase();
  if (word === "active" || word === "pause" || word === "drain") return word;
  throw failure("invalid", `invalid Availability: "${text}"`);
}

function readRole(text: string): NodeRole {
  const word = text.toLowerCase();
  if (word === "worker" || word === "manager") return word;
  throw failure("invalid", `invalid Role: "${text}"`);
}

/**
 * Converts a node to Docker's JSON. `manager` is set if the node is a member of the Raft cluster.
 */
export function writeNode(
  node: Node,
  manager: ManagerStatus | undefined,
  cluster: Cluster | null,
): object {
  const conditions = currentConditions(node);
  return {
    ...writeMeta(node),
    Spec: {
      ...omitEmpty({ Name: node.spec.name }),
      Labels: node.spec.labels,
      Role: node.spec.role,
      Availability: node.spec.availability,
    },
    Description: writeDescription(node.description, cluster),
    Status: {
      State: node.state,
      ...omitEmpty({
        // The Docker CLI shows no field that it does not know, so the message lists the conditions.
        Message: node.stateMessage || conditions.map(describeCondition).join(". "),
        Addr: node.address,
        RebootRequired: node.description?.boot?.isRebootRequired ?? false,
        Conditions: conditions.map(({ kind, effect, message, cause = "" }) => ({
          Kind: kind,
          Effect: effect,
          Message: message,
          Cause: cause,
        })),
      }),
      ...writeDistance(node),
    },
    ...(manager !== undefined && {
      ManagerStatus: {
        ...omitEmpty({ Leader: manager.leader }),
        Reachability: manager.reachability,
        Addr: manager.address,
      },
    }),
  };
}

/** Durations are in nanoseconds, as elsewhere in the Engine API. */
function writeDistance(node: Node): object {
  const roundTrip = node.description?.roundTrip;
  if (roundTrip === undefined) return {};
  return {
    Distance: {
      RoundTrip: roundTrip.medianMs * nsPerMs,
      Variation: roundTrip.variationMs * nsPerMs,
      ExtraTimeout: extraTimeoutMs(node) * nsPerMs,
    },
  };
}

function writeDescription(description: NodeDescription | null, cluster: Cluster | null): object {
  const tls = cluster === null ? {} : writeNodeTls(description?.certificate, cluster);
  if (description === null) return { Platform: {}, Resources: {}, Engine: {}, TLSInfo: tls };
  return {
    Hostname: description.hostname,
    Platform: { Architecture: description.architecture, OS: description.os },
    Resources: {
      NanoCPUs: description.resources.nanoCpus,
      MemoryBytes: description.resources.memoryBytes,
      ...omitEmpty({
        GenericResources: [
          ...description.genericResources,
          ...(description.devices ?? []).map(toResource),
        ].map(writeGenericResource),
      }),
    },
    Engine: {
      EngineVersion: description.engineVersion,
      FeatureLevel: describedLevel(description),
      ...omitEmpty({ Labels: description.engineLabels }),
      Plugins: [
        ...plugins,
        ...(description.volumeDrivers ?? [])
          .filter(({ problem }) => problem === undefined)
          .map(({ name }) => ({ Type: "Volume", Name: name })),
      ],
    },
    TLSInfo: tls,
  };
}
