/** The error with which the HTTP feature refuses a service. */
import { type Message, say } from "../../../lib/advice.ts";
import { failure, type ShoalError } from "../../../lib/errors.ts";
import type { ServiceSpec } from "../../../model/service.ts";

export function refuse({ name }: ServiceSpec, reason: Message): ShoalError {
  return failure("invalid", say`service ${name}: ${reason}`);
}
