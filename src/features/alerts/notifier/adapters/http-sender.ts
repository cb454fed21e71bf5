/** Delivers a message over HTTP. It follows no redirect and never reads the response's body. */
import { createHmac } from "node:crypto";
import { STATUS_CODES } from "node:http";
import { Agent, ProxyAgent, request } from "undici";
import { shoalVersion } from "../../../../lib/version.ts";
import { readCredentials } from "../../model/address.ts";
import { formatAlertmanager, toAlertsPath } from "../../model/alertmanager.ts";
import { formatNtfy, formatSlack, formatWebhook, type HttpContent } from "../../model/formats.ts";
import { classifyStatus, parseRetryAfterMs, RefusalError } from "../../model/refusal.ts";
import { formatTemplate } from "../../model/template.ts";
import type { Delivery } from "../context.ts";
import { guardLookup, type TlsOptions } from "./connections.ts";

export interface HttpOptions {
  readonly proxy: string | null;
  readonly tls: TlsOptions;
  readonly nowMs: number;
  readonly signal: AbortSignal;
}

export async function sendOverHttp(delivery: Delivery, options: HttpOptions): Promise<void> {
  const { proxy, tls, nowMs, signal } = options;
  const credentials = readCredentials(delivery.url);
  const basic = credentials && Buffer.from(`${credentials.user}:${credentials.pass}`);
  const content = formatContent(delivery, nowMs);
  const { origin, pathname, search } = delivery.url;
  const path = delivery.receiver.spec.format === "alertmanager" ? toAlertsPath(pathname) : pathname;
  const dispatcher =
    proxy === null
      ? new Agent({ connect: { ...tls, lookup: guardLookup() } })
      : new ProxyAgent({ uri: proxy, proxyTunnel: false, requestTls: tls });
  const close = () => void dispatcher.destroy().catch(() => {});
  signal.addEventListener("abort", close);
  try {
    const { statusCode, headers, body } = await request(`${origin}${path}${search}`, {
      method: content === null ? "GET" : "POST",
      headers: {
        "user-agent": `shoal/${shoalVersion}`,
        ...(basic && { authorization: `Basic ${basic.toString("base64")}` }),
        ...content?.headers,
      },
      body: content?.body ?? null,
      dispatcher,
    });
    body.on("error", () => {});
    if (statusCode >= 200 && statusCode < 300) return;
    const remark = statusCode >= 300 && statusCode < 400 ? ", and redirects are not followed" : "";
    const status = `${statusCode} ${STATUS_CODES[statusCode] ?? ""}`.trim();
    throw new RefusalError(
      classifyStatus(statusCode),
      `it answered with the status ${status}${remark}`,
      parseRetryAfterMs(String(headers["retry-after"] ?? ""), nowMs),
    );
  } finally {
    close();
  }
}

function formatContent({ receiver, message }: Delivery, nowMs: number): HttpContent | null {
  const { format, title, template = "" } = receiver.spec;
  if (format === "heartbeat") return null;
  if (format === "slack") return formatSlack(message, title);
  if (format === "ntfy") return formatNtfy(message, title);
  if (format === "alertmanager") return formatAlertmanager(message, title);
  if (format === "template") return formatTemplate(message, title, template);
  const { headers, body } = formatWebhook(message, title);
  // The signature is that of the Standard Webhooks specification.
  const [id, timestamp] = [`msg_${message.id}`, String(Math.floor(nowMs / 1_000))];
  const key = Buffer.from(receiver.signingKey.replace(/^whsec_/, ""), "base64");
  const signature = createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64");
  const signing = {
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": `v1,${signature}`,
  };
  return { headers: { ...headers, ...signing }, body };
}
