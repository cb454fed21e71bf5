/** Decides what an automatic rollback or an abort of canaries restores. */

import { keepDecidedCount } from "../../features/scaling/model/count.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { withCurrentFileNames } from "../common/file-names.ts";
import { planEndpoint } from "../control/service-ports.ts";

export const keptPortsRemark =
  "; the service keeps its new ports, because the earlier ones are not available";

export interface RestoredSpec {
  readonly changes: Pick<Service, "spec" | "endpoint">;
  /** The end of the update's message. It is empty if all of the spec is restored. */
  readonly remark: string;
}

/**
 * If another service has taken one of the earlier ports, the service keeps its current ones. It
 * would otherwise wait for that port, and get no new tasks meanwhile.
 */
export function restoreSpec(view: View, service: Service, earlier: ServiceSpec): RestoredSpec {
  const spec = keepDecidedCount(withCurrentFileNames(view, earlier), service);
  const { endpoint, spec: current } = service;
  if (isDeepEqual(spec.ports, current.ports)) return { changes: { spec, endpoint }, remark: "" };
  try {
    return { changes: { spec, endpoint: planEndpoint(view, { ...service, spec }) }, remark: "" };
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    const { ports, endpointMode } = current;
    return {
      changes: { spec: { ...spec, ports, endpointMode }, endpoint },
      remark: keptPortsRemark,
    };
  }
}
