/** Certificates for the APIs of machines that are reached over TCP: one authority and one client for each storage path, a server's for each machine. */
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { withLock } from "../lock.ts";
import { runOrThrow } from "../process.ts";

const authorityDays = 3650;
const certificateDays = 1095;

/** Names and addresses that a server's certificate holds for. */
export interface ServerNames {
  readonly names: readonly string[];
  readonly addresses: readonly string[];
}

/** Settings for openssl: `server` null makes a certificate for clients, "authority" the one that signs. */
export function requestText(commonName: string, server: ServerNames | null | "authority"): string {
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

/** Makes ca.pem, cert.pem and key.pem in `folder` when they are not there: docker's names for them. */
export async function ensureClient(folder: string): Promise<void> {
  await withLock(`certificates in ${folder}`, async () => {
    await mkdir(folder, { recursive: true, mode: 0o700 });
    if (!existsSync(join(folder, "ca.pem"))) {
      await issue(folder, "ca", requestText("shoal-machine", "authority"), authorityDays);
    }
    if (!existsSync(join(folder, "cert.pem"))) {
      await issue(folder, "client", requestText("shoal", null), certificateDays);
      await rename(join(folder, "client-key.pem"), join(folder, "key.pem"));
      await rename(join(folder, "client.pem"), join(folder, "cert.pem"));
    }
  });
}

/** Signs server.pem and server-key.pem in `target` by the authority in `folder`. */
export async function issueServer(
  folder: string,
  target: string,
  server: ServerNames,
): Promise<void> {
  const name = server.names[0] ?? "machine";
  await issue(folder, "server", requestText(name, server), certificateDays, target);
}

/** Removes the authority and the client's certificate: the next ensureClient makes others. */
export async function forgetClient(folder: string): Promise<void> {
  for (const file of ["cert.pem", "key.pem", "ca.pem", "ca-key.pem"]) {
    await rm(join(folder, file), { force: true });
  }
}

async function issue(
  folder: string,
  name: string,
  request: string,
  days: number,
  target: string = folder,
): Promise<void> {
  const signer =
    name === "ca" ? [] : ["-CA", join(folder, "ca.pem"), "-CAkey", join(folder, "ca-key.pem")];
  const [certificate, key] = [join(target, `${name}.pem`), join(target, `${name}-key.pem`)];
  const settings = `${certificate}.request`;
  await writeFile(settings, request);
  await runOrThrow(`making certificate ${certificate}`, [
    ...["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    ...["-noenc", "-sha256", "-days", String(days), "-config", settings, ...signer],
    ...["-keyout", `${key}.new`, "-out", `${certificate}.new`],
  ]);
  await rm(settings);
  // The key comes first: a certificate is never without one.
  await rename(`${key}.new`, key);
  await rename(`${certificate}.new`, certificate);
}
