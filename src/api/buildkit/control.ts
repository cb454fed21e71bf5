/**
 * The gRPC services that Docker's build commands call: BuildKit's Control service, and the
 * LLBBridge service through which a client drives a build.
 */

import type { CachedStep } from "../../backend/builds.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { shoalVersion } from "../../lib/version.ts";
import { uplinkHostAddress } from "../../model/defaults.ts";
import { getRecordType, prunableSteps, stepFilter } from "../build-cache-filters.ts";
import type { CallerContext } from "../context.ts";
import { goArchitecture } from "../convert/system.ts";
import { type Call, type Methods, readFirstMessage, tunnelConnection, unary } from "./grpc.ts";
import { toTimestamp } from "./progress.ts";
import { decode, type Encodable, encode } from "./protobuf.ts";
import type { Sessions } from "./session.ts";
import type { Solves } from "./solves.ts";

/**
 * The BuildKit version whose Dockerfile syntax and options this builder supports. Clients use it to
 * detect features.
 */
const buildkitVersion = "v0.23.0";
const controlService = "/moby.buildkit.v1.Control";
const bridgeService = "/moby.buildkit.v1.frontend.LLBBridge";
/** The header that identifies the build to which a call belongs. */
const buildHeader = "buildkit-controlapi-buildid";

/** The capabilities that clients check before they use a feature. */
const frontendCapabilities = [
  ...["solve.base", "solve.inlinereturn", "return", "returnmap", "proto.refarray"],
  ...["reference.output", "frontend.inputs", "gateway.evaluate", "gateway.solve.evaluate"],
  "statfile",
];
const capabilities = [
  ...["source.local", "source.local.sessionid", "exec.meta.base", "constraints", "platform"],
  ...["source.http", "exporter.multiple"],
  // Buildx requires these to look for a policy file in a remote context.
  "file.base",
  "meta.description",
  "source.git",
  "source.git.fullurl",
  "source.git.httpauth",
  "source.git.keepgitdir",
  "source.git.subdir",
];
const toEnabledCapability = (id: string) => ({ id, enabled: true });

export function buildkitMethods(
  context: CallerContext,
  sessions: Sessions,
  solves: Solves,
): Methods {
  const { builds, system } = context.backend;
  const getBuildRef = ({ headers }: Call) => String(headers[buildHeader] ?? "");
  const version = {
    package: "github.com/moby/buildkit",
    version: buildkitVersion,
    revision: `shoal-${shoalVersion}`,
  };
  const listWorkers = async (): Promise<readonly Encodable<"Worker">[]> => {
    const { id, hostname, architecture, hostGatewayIps = [] } = await system.info();
    const labels = {
      "org.mobyproject.buildkit.worker.hostname": hostname,
      "org.mobyproject.buildkit.worker.moby.host-gateway-ip":
        hostGatewayIps.join(",") || uplinkHostAddress,
      // Without this label, clients reject outputs of type docker and oci before they contact the
      // daemon.
      "org.mobyproject.buildkit.worker.snapshotter": "overlayfs",
    };
    const platforms = [{ os: "linux", architecture: goArchitecture(architecture) }];
    return [{ id, labels, platforms, version }];
  };
  return new Map([
    [`${controlService}/Info`, unary("Empty", "Info", async () => ({ version }))],
    [
      `${controlService}/ListWorkers`,
      unary("Empty", "Workers", async () => ({ records: await listWorkers() })),
    ],
    [
      `${controlService}/Solve`,
      unary("SolveRequest", "SolveResponse", (request, call) =>
        solves.solve(context.backend, request, call),
      ),
    ],
    [
      `${controlService}/Status`,
      async ({ messages, send, signal }: Call) => {
        const { ref } = decode("Reference", await readFirstMessage(messages));
        await new Promise<void>((resolve, reject) => {
          signal.addEventListener("abort", () => resolve(), { once: true });
          const forward = async (message: Uint8Array | null) => {
            if (message === null) resolve();
            else if (!signal.aborted) await send(message);
          };
          solves.progress(ref).listen(forward).catch(reject);
        });
      },
    ],
    [
      `${controlService}/Session`,
      async (call: Call) => {
        const session = sessions.add(tunnelConnection(call), call.headers);
        await new Promise<void>((resolve) => {
          session.signal.addEventListener("abort", () => resolve(), { once: true });
        });
      },
    ],
    [
      `${controlService}/DiskUsage`,
      unary("UsageRequest", "Usage", async ({ filters }) => ({
        records: (await builds.cache()).filter(stepFilter(filters)).map(toUsageRecord),
      })),
    ],
    [
      `${controlService}/Prune`,
      async ({ messages, send }: Call) => {
        const request = decode("PruneRequest", await readFirstMessage(messages));
        const steps = await builds.cache();
        const { keepDurationNs } = request;
        const unusedSinceMs =
          keepDurationNs === 0 ? null : context.clock.now() - keepDurationNs / nsPerMs;
        const isPrunable = prunableSteps(steps, { ...request, unusedSinceMs });
        const { removed } = await builds.prune({ all: request.all, fits: isPrunable });
        for (const step of steps) {
          if (removed.includes(step.id)) await send(encode("UsageRecord", toUsageRecord(step)));
        }
      },
    ],
    [
      `${bridgeService}/Ping`,
      unary("Empty", "Pong", async (_request, call) => {
        await solves.waitUntilOpen(getBuildRef(call));
        return {
          frontendCapabilities: frontendCapabilities.map(toEnabledCapability),
          capabilities: capabilities.map(toEnabledCapability),
          workers: await listWorkers(),
        };
      }),
    ],
    [
      `${bridgeService}/Solve`,
      unary("FrontendRequest", "FrontendResponse", (request, call) =>
        solves.frontend(getBuildRef(call), request),
      ),
    ],
    [
      `${bridgeService}/StatFile`,
      unary("StatFileRequest", "Empty", async (request) => solves.statFile(request)),
    ],
    [
      `${bridgeService}/Return`,
      unary("ReturnRequest", "Empty", async (request, call) => {
        await solves.return(getBuildRef(call), request);
        return {};
      }),
    ],
    // Clients export their traces and report an error to the user if the call fails, so accept and
    // discard them.
    [
      "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
      unary("Empty", "Empty", async () => ({})),
    ],
    // Results are never lazy, so there is nothing to evaluate.
    [`${bridgeService}/Evaluate`, unary("Empty", "Empty", async () => ({}))],
  ]);
}

function toUsageRecord(step: CachedStep): Encodable<"UsageRecord"> {
  return {
    id: step.id,
    inUse: step.inUse,
    size: step.sizeBytes,
    createdAt: toTimestamp(step.createdAtMs),
    lastUsedAt: toTimestamp(step.lastUsedAtMs),
    uses: step.uses,
    description: step.description,
    type: getRecordType(step),
    shared: !step.isMount,
  };
}
