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
  const host = source.kind === "off" ? undefined : findHost(view, name);
  const { certificate = null, issuance = null } = host ?? {};
  // After a failed validation, the leader keeps checking the name, and needs the proxy's own answer.
  const isIdle = issuance?.order === undefined && issuance?.failure?.checkProblem == null;
  return {
    isHttps: source.kind !== "off",
    answersChallenges: source.kind === "acme-http",
    ...(source.kind === "acme-http" &&
      certificate !== null &&
      isIdle && { sharesChallenges: true }),
    pem: certificate && `${certificate.keyPem.trim()}\n${certificate.chainPem.trim()}\n`,
  };
}
