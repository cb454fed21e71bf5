/** Converts services to Docker's JSON. */

import type { ServiceCounts } from "../../backend/services.ts";
import type { JobStatus, Service, UpdateStatus } from "../../model/service.ts";
import { canSleep, readSleep } from "../../model/sleep.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";
import { writeEndpointSpec, writePort, writeServiceSpec } from "./service-spec.ts";
import { writeMeta } from "./stored.ts";
import { formatTime } from "./time.ts";

/**
 * Converts a service. `counts` is set only if the client requested the status. `defaults` fills
 * unset options with their default values.
 */
export function writeService(
  service: Service,
  options: { readonly counts?: ServiceCounts | null; readonly defaults?: boolean } = {},
): object {
  const { spec } = service;
  const defaults = options.defaults ?? false;
  return omitNull({
    ...writeMeta(service),
    Spec: writeServiceSpec(spec, defaults),
    // As in Docker, defaults are applied only to the current spec.
    PreviousSpec:
      service.previousSpec === null ? null : writeServiceSpec(service.previousSpec, false),
    Endpoint: writeEndpoint(service, defaults),
    UpdateStatus:
      service.updateStatus === null ? null : writeUpdateStatus(service.updateStatus, service),
    JobStatus: service.job === undefined ? null : writeJobStatus(service.job),
    SleepStatus: writeSleepStatus(service),
    ServiceStatus: options.counts
      ? {
          RunningTasks: options.counts.running,
          DesiredTasks: options.counts.desired,
          CompletedTasks: options.counts.completed,
        }
      : null,
  });
}

function writeEndpoint({ spec, endpoint }: Service, defaults: boolean): object {
  // Docker omits the endpoint spec of a service without ports or networks.
  const isReachable = spec.ports.length > 0 || spec.task.networks.length > 0;
  return {
    Spec: (isReachable ? writeEndpointSpec(spec, defaults) : null) ?? {},
    ...omitEmpty({
      Ports: endpoint?.ports.map(writePort),
      VirtualIPs: endpoint?.virtualAddresses.map(({ networkId, address, prefixLength }) => ({
        NetworkID: networkId,
        Addr: `${address}/${prefixLength}`,
      })),
    }),
  };
}

/** This field is a Shoal extension. */
function writeSleepStatus(service: Service): object | null {
  if (!canSleep(service.spec.labels)) return null;
  const sleep = readSleep(service);
  return omitNull({ State: sleep?.phase ?? "awake", Since: sleep && formatTime(sleep.since) });
}

function writeJobStatus({ iteration, startedAt }: JobStatus): object {
  return { JobIteration: omitEmpty({ Index: iteration }), LastExecution: formatTime(startedAt) };
}

function writeUpdateStatus(status: UpdateStatus, { release }: Service): object {
  // Docker has the states of a rollback, but none for an update that waits.
  const kind = ["held", "paused-by-user", "waiting"].find((one) => one === status.reason?.kind);
  const isQueued = kind === "waiting" && release != null && release.phase !== "steps";
  return omitNull({
    State: status.state,
    StartedAt: formatTime(status.startedAt),
    CompletedAt: status.completedAt === null ? null : formatTime(status.completedAt),
    Message: status.message,
    Reason: isQueued ? "queued" : (kind ?? null),
  });
}
