/** The services that docker's build commands call: BuildKit's control, and the bridge by which they drive a build from outside. */

import type { CachedStep } from "../../backend/builds.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { uplinkHostAddress } from "../../model/defaults.ts";
import { prunableSteps, stepFilter } from "../build-cache-filters.ts";
import type { ApiContext } from "../context.ts";
import { goArchitecture } from "../convert/system.ts";
import { productVersion } from "../version.ts";
import { type Call, connectionOf, firstOf, type Methods, unary } from "./grpc.ts";
import { timeOf } from "./progress.ts";
import { decode, type EncodableOf, encode } from "./protobuf.ts";
import type { Sessions } from "./session.ts";
import type { Solves } from "./solves.ts";

/** The BuildKit whose Dockerfiles and options this builder knows; clients ask for features by it. */
const buildkitVersion = "v0.23.0";
const control = "/moby.buildkit.v1.Control";
const bridge = "/moby.buildkit.v1.frontend.LLBBridge";
/** Header of calls that belong to a build. */
const buildHeader = "buildkit-controlapi-buildid";

/** Features that clients look for before they use them. */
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
const enabled = (id: string) => ({ id, enabled: true });

export function buildkitMethods(context: ApiContext, sessions: Sessions, solves: Solves): Methods {
  const { builds, system } = context.backend;
  const buildOf = ({ headers }: Call) => String(headers[buildHeader] ?? "");
  const version = {
    package: "github.com/moby/buildkit",
    version: buildkitVersion,
    revision: `shoal-${productVersion}`,
  };
  const workers = async (): Promise<readonly EncodableOf<"Worker">[]> => {
    const { id, hostname, architecture, hostGatewayIps = [] } = await system.info();
    const labels = {
      "org.mobyproject.buildkit.worker.hostname": hostname,
      "org.mobyproject.buildkit.worker.moby.host-gateway-ip":
        hostGatewayIps.join(",") || uplinkHostAddress,
      // Without it clients refuse outputs of type docker and oci themselves.
      "org.mobyproject.buildkit.worker.snapshotter": "overlayfs",
    };
    const platforms = [{ os: "linux", architecture: goArchitecture(architecture) }];
    return [{ id, labels, platforms, version }];
  };
  return new Map([
    [`${control}/Info`, unary("Empty", "Info", async () => ({ version }))],
    [
      `${control}/ListWorkers`,
      unary("Empty", "Workers", async () => ({ records: await workers() })),
    ],
    [
      `${control}/Solve`,
      unary("SolveRequest", "SolveResponse", (asked, call) => solves.solve(asked, call)),
    ],
    [
      `${control}/Status`,
      async ({ messages, send, signal }: Call) => {
        const { ref } = decode("Reference", await firstOf(messages));
        await new Promise<void>((resolve, reject) => {
          signal.addEventListener("abort", () => resolve(), { once: true });
          const hear = async (message: Uint8Array | null) => {
            if (message === null) resolve();
            else if (!signal.aborted) await send(message);
          };
          solves.progress(ref).listen(hear).catch(reject);
        });
      },
    ],
    [
      `${control}/Session`,
      async (call: Call) => {
        const session = sessions.add(connectionOf(call), call.headers);
        await new Promise<void>((resolve) => {
          session.signal.addEventListener("abort", () => resolve(), { once: true });
        });
      },
    ],
    [
      `${control}/DiskUsage`,
      unary("UsageRequest", "Usage", async ({ filters }) => ({
        records: (await builds.cache()).filter(stepFilter(filters)).map(recordOf),
      })),
    ],
    [
      `${control}/Prune`,
      async ({ messages, send }: Call) => {
        const asked = decode("PruneRequest", await firstOf(messages));
        const steps = await builds.cache();
        const { keepDurationNs } = asked;
        const unusedSinceMs =
          keepDurationNs === 0 ? null : context.clock.now() - keepDurationNs / nsPerMs;
        const fits = prunableSteps(steps, { ...asked, unusedSinceMs });
        const { removed } = await builds.prune({ all: asked.all, fits });
        for (const step of steps) {
          if (removed.includes(step.id)) await send(encode("UsageRecord", recordOf(step)));
        }
      },
    ],
    [
      `${bridge}/Ping`,
      unary("Empty", "Pong", async (_asked, call) => {
        await solves.opened(buildOf(call));
        return {
          frontendCapabilities: frontendCapabilities.map(enabled),
          capabilities: capabilities.map(enabled),
          workers: await workers(),
        };
      }),
    ],
    [
      `${bridge}/Solve`,
      unary("FrontendRequest", "FrontendResponse", (asked, call) =>
        solves.frontend(buildOf(call), asked),
      ),
    ],
    [
      `${bridge}/StatFile`,
      unary("StatFileRequest", "Empty", async (asked) => solves.statFile(asked)),
    ],
    [
      `${bridge}/Return`,
      unary("ReturnRequest", "Empty", async (asked, call) => {
        await solves.return(buildOf(call), asked);
        return {};
      }),
    ],
    // Commands offer traces of themselves, and tell their users when nobody takes them.
    [
      "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
      unary("Empty", "Empty", async () => ({})),
    ],
    // Results are always whole.
    [`${bridge}/Evaluate`, unary("Empty", "Empty", async () => ({}))],
  ]);
}

function recordOf(step: CachedStep): EncodableOf<"UsageRecord"> {
  return {
    id: step.id,
    inUse: step.inUse,
    size: step.sizeBytes,
    createdAt: timeOf(step.createdAtMs),
    lastUsedAt: timeOf(step.lastUsedAtMs),
    uses: step.uses,
    description: step.description,
    type: "regular",
    shared: true,
  };
}
