/** Refuses a secret that a route could not use as its certificate. */
import { listCandidateNames } from "../../../model/depends-on.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Secret, SecretSpec } from "../../../model/secret.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { findBlockProblem, listBlocks } from "../model/pem-file.ts";
import { decodeSecret, findSecret } from "./lookup.ts";
import { refuse } from "./refusal.ts";

/** The leader verifies the content later, and reports a problem in `shoal http ls`. */
export function checkCertificate(view: View, spec: ServiceSpec): void {
  const choice = readLabel(shoalLabels.httpTls, spec.labels);
  if (choice?.kind !== "secret") return;
  const secret = findSecret(view, listCandidateNames(choice.name, spec.labels));
  if (secret === undefined) {
    throw refuse(
      spec,
      `label shoal.http.tls: secret ${choice.name} does not exist; create it first, or use auto, off, internal or dns`,
    );
  }
  const problem = findFileProblem(decodeSecret(secret));
  if (problem === null) return;
  throw refuse(spec, `label shoal.http.tls: secret ${secret.spec.name} ${problem}`);
}

const certificateAdvice =
  "must contain both a certificate and its private key in PEM format, such as the output of `cat fullchain.pem privkey.pem`";

function findFileProblem(text: string): string | null {
  const problem = listBlocks(text).length === 0 ? null : findBlockProblem(text);
  if (problem !== null) return `is unusable: ${problem}`;
  const hasCertificate = /-----BEGIN (\w+ )?CERTIFICATE-----/.test(text);
  return hasCertificate && text.includes("PRIVATE KEY-----") ? null : certificateAdvice;
}

/** Returns why a secret that routes use as their certificate cannot get this content, or null. */
export function findReplacementProblem(secret: Secret, spec: SecretSpec): string | null {
  const problem = findFileProblem(decodeSecret({ ...secret, spec }));
  return problem === null ? null : `the new content ${problem}`;
}
