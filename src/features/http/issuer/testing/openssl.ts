/** Creates keys and certificates for tests. */
import { execFileSync } from "node:child_process";

export function openssl(command: string, cwd?: string): string {
  return execFileSync("openssl", command.split(" "), { cwd, encoding: "utf8", stdio: "pipe" });
}

/** Returns a key, followed by a certificate that is self-signed unless `flags` name an issuer. */
export function createPem(name: string, flags = "", cwd?: string): string {
  const key = flags.includes("-newkey") ? "" : " -newkey ec -pkeyopt ec_paramgen_curve:P-256";
  const subject = `-subj /CN=${name} -addext subjectAltName=DNS:${name}`;
  return openssl(`req -x509 -nodes -keyout - ${subject}${key} ${flags}`.trim(), cwd);
}
