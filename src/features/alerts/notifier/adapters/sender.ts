/** Sends a message in its receiver's format, within the time limits. */
import { type Environment, proxyFor } from "../../../../io/http-client/proxy.ts";
import { systemTls, TrustStore } from "../../../../io/http-client/trust.ts";
import { abortable } from "../../../../lib/abortable.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { mailConfirmationMs, mailStepMs, sendTimeoutMs } from "../../model/limits.ts";
import { RefusalError } from "../../model/refusal.ts";
import type { Delivery, Send } from "../context.ts";
import { describeConnectionError } from "./connections.ts";
import { sendOverHttp } from "./http-sender.ts";
import type { MailLimits } from "./mail-sender.ts";

export interface TimeLimits extends MailLimits {
  /** The time for a whole HTTP request. */
  readonly requestMs: number;
}

const defaultLimits: TimeLimits = {
  requestMs: sendTimeoutMs,
  stepMs: mailStepMs,
  confirmationMs: mailConfirmationMs,
};

/** `environment` provides the variables for proxies and certificate authorities. */
export function createSender(
  environment: Environment,
  clock: Clock,
  limits: TimeLimits = defaultLimits,
): Send {
  const trust = new TrustStore(environment);
  const transmit = async (delivery: Delivery) => {
    const { url } = delivery;
    const tls = url.protocol === "http:" ? {} : trust.optionsFor(systemTls);
    if (delivery.receiver.spec.format === "mail") {
      return await (await import("./mail-sender.ts")).sendMail(delivery, tls, limits);
    }
    const signal = AbortSignal.timeout(limits.requestMs);
    const options = { proxy: proxyFor(url, environment), tls, nowMs: clock.now(), signal };
    await abortable(sendOverHttp(delivery, options), signal).catch((error: unknown) => {
      if (!signal.aborted) throw error;
      throw new Error(`it did not answer within ${limits.requestMs / 1_000} s`);
    });
  };
  return (delivery) =>
    transmit(delivery).catch((error: unknown) => {
      const { kind = "temporary", retryAfterMs = 0 } = error instanceof RefusalError ? error : {};
      const reason = describeConnectionError(error);
      throw new RefusalError(kind, `sending to ${delivery.url.host}: ${reason}`, retryAfterMs);
    });
}
