/** The error with which the HTTP feature refuses a service. */
import { failure, type ShoalError } from "../../../lib/errors.ts";
import type { ServiceSpec } from "../../../model/service.ts";

export function refuse({ name }: ServiceSpec, reason: string): ShoalError {
  return failure("invalid", `service ${name}: ${reason}`);
}
