/** Decides what an automatic rollback or an abort of canaries restores. */

import { keepDecidedCount } from "../../features/scaling/model/count.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { withCurrentFileNames } from "../common/file-names.ts";
import { planEndpoint } from "../control/service-ports.ts";

export interface RestoredSpec {
  readonly changes: Pick<Service, "spec" | "endpoint">;
  /** True if the earlier ports are not available. */
  readonly keepsNewPorts: boolean;
}

/**
 * If another service has taken one of the earlier ports, the service keeps its current ones. It
 * would otherwise wait for that port, and get no new tasks meanwhile.
 */
export function restoreSpec(view: View, service: Service, earlier: ServiceSpec): RestoredSpec {
  const spec = keepDecidedCount(withCurrentFileNames(view, earlier), service);
  const { endpoint, spec: current } = service;
  if (isDeepEqual(spec.ports, current.ports))
    return { changes: { spec, endpoint }, keepsNewPorts: false };
  try {
    return {
      changes: { spec, endpoint: planEndpoint(view, { ...service, spec }) },
      keepsNewPorts: false,
    };
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    const { ports, endpointMode } = current;
    return {
      changes: { spec: { ...spec, ports, endpointMode }, endpoint },
      keepsNewPorts: true,
    };
  }
}
