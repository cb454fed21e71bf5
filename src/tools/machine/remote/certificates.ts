/**
 * Issues TLS certificates for machines whose API is reached over TCP. Each storage path has one CA
 * and one client certificate, and each machine has a server certificate.
 */
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { withLock } from "../../../io/host/lock.ts";
import { runOrThrow } from "../process.ts";

const caValidityDays = 3650;
const certificateValidityDays = 1095;

/** The DNS names and IP addresses for which a server certificate is valid. */
export interface ServerNames {
  readonly names: readonly string[];
  readonly addresses: readonly string[];
}

/**
 * Returns the openssl configuration for a certificate. `server` is null for a client certificate
 * and "authority" for the CA.
 */
export function opensslConfig(
  commonName: string,
  server: ServerNames | null | "authority",
): string {
  const extensions =
    server === "authority"
      ? ["basicConstraints=critical,CA:true", "keyUsage=critical,keyCertSign,cRLSign"]
      : [
          "basicConstraints=critical,CA:false",
          "keyUsage=critical,digitalSignature",
          `extendedKeyUsage=${server === null ? "clientAuth" : "serverAuth"}`,
        ];
  if (server !== null && server !== "authority") {
    const names = server.names.map((name) => `DNS:${name}`);
    const addresses = server.addresses.map((address) => `IP:${address}`);
    extensions.push(`subjectAltName=${[...names, ...addresses].join(",")}`);
  }
  return [
    ...["[req]", "distinguished_name=subject", "x509_extensions=extensions", "prompt=no"],
    ...["[subject]", `CN=${commonName}`, "[extensions]", ...extensions, ""],
  ].join("\n");
}

/**
 * Creates ca.pem, cert.pem and key.pem in `directory` unless they exist. These are the file names
 * that Docker clients expect.
 */
export async function ensureClientCertificates(directory: string): Promise<void> {
  await withLock(`certificates in ${directory}`, async () => {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    if (!existsSync(join(directory, "ca.pem"))) {
      await issueCertificate(
        directory,
        "ca",
        opensslConfig("shoal-machine", "authority"),
        caValidityDays,
      );
    }
    if (!existsSync(join(directory, "cert.pem"))) {
      await issueCertificate(
        directory,
        "client",
        opensslConfig("shoal", null),
        certificateValidityDays,
      );
      await rename(join(directory, "client-key.pem"), join(directory, "key.pem"));
      await rename(join(directory, "client.pem"), join(directory, "cert.pem"));
    }
  });
}

/** Creates server.pem and server-key.pem in `target`, signed by the CA in `directory`. */
export async function issueServerCertificate(
  directory: string,
  target: string,
  server: ServerNames,
): Promise<void> {
  const name = server.names[0] ?? "machine";
  await issueCertificate(
    directory,
    "server",
    opensslConfig(name, server),
    certificateValidityDays,
    target,
  );
}

/**
 * Removes the CA and the client certificate. The next call to ensureClientCertificates creates new
 * ones.
 */
export async function removeClientCertificates(directory: string): Promise<void> {
  for (const file of ["cert.pem", "key.pem", "ca.pem", "ca-key.pem"]) {
    await rm(join(directory, file), { force: true });
  }
}

async function issueCertificate(
  directory: string,
  name: string,
  configText: string,
  days: number,
  target: string = directory,
): Promise<void> {
  const signingArgs =
    name === "ca"
      ? []
      : ["-CA", join(directory, "ca.pem"), "-CAkey", join(directory, "ca-key.pem")];
  const [certificate, key] = [join(target, `${name}.pem`), join(target, `${name}-key.pem`)];
  const configFile = `${certificate}.request`;
  await writeFile(configFile, configText);
  await runOrThrow(`creating certificate ${certificate}`, [
    ...["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    ...["-noenc", "-sha256", "-days", String(days), "-config", configFile, ...signingArgs],
    ...["-keyout", `${key}.new`, "-out", `${certificate}.new`],
  ]);
  await rm(configFile);
  // Move the key into place first, so that a certificate never exists without its key.
  await rename(`${key}.new`, key);
  await rename(`${certificate}.new`, certificate);
}
