/** Sends a message in its receiver's format, within the time limit. */
import { type Environment, proxyFor } from "../../../../io/http-client/proxy.ts";
import { systemTls, TrustStore } from "../../../../io/http-client/trust.ts";
import { abortable } from "../../../../lib/abortable.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { sendTimeoutMs } from "../../model/limits.ts";
import type { Delivery, Send } from "../context.ts";
import { describeConnectionError } from "./connections.ts";
import { sendOverHttp } from "./http-sender.ts";

/** `environment` provides the variables for proxies and certificate authorities. */
export function createSender(
  environment: Environment,
  clock: Clock,
  timeoutMs: number = sendTimeoutMs,
): Send {
  const trust = new TrustStore(environment);
  const transmit = async (delivery: Delivery, signal: AbortSignal) => {
    const { url } = delivery;
    const tls = url.protocol === "http:" ? {} : trust.optionsFor(systemTls);
    if (delivery.receiver.spec.format === "mail") {
      return await (await import("./mail-sender.ts")).sendMail(delivery, tls, signal);
    }
    const proxy = proxyFor(url, environment);
    await sendOverHttp(delivery, { proxy, tls, nowMs: clock.now(), signal });
  };
  return async (delivery) => {
    const signal = AbortSignal.timeout(timeoutMs);
    await abortable(transmit(delivery, signal), signal).catch((error: unknown) => {
      const reason = signal.aborted
        ? `it did not answer within ${timeoutMs / 1_000} s`
        : describeConnectionError(error);
      throw failure("unavailable", `sending to ${delivery.url.host}: ${reason}`);
    });
  };
}
