/** Decides which certificate the proxies present for a name, and who answers its HTTP challenges. */
import type { View } from "../../../store/types.ts";
import type { ProxyHost } from "../../../wire/http.ts";
import type { CertificateSource } from "../model/host.ts";
import { findHost } from "./lookup.ts";

export function describeTls(
  view: View,
  name: string,
  source: CertificateSource,
): Pick<ProxyHost, "isHttps" | "answersChallenges" | "sharesChallenges" | "pem"> {
  const certificate = source.kind === "off" ? null : (findHost(view, name)?.certificate ?? null);
  return {
    isHttps: source.kind !== "off",
    answersChallenges: source.kind === "acme-http",
    pem: certificate && `${certificate.keyPem.trim()}\n${certificate.chainPem.trim()}\n`,
  };
}
