/** Builds the options and the environment with which restic reaches a repository. */
import { homedir } from "node:os";
import type { Proxies } from "../../../../model/proxies.ts";
import type { BackupRepository, SftpLocation } from "../../model/backup-repository.ts";
import { confinedRoot } from "./confined-process.ts";

/** The variables of the daemon's environment that select the trusted certificate authorities. */
const inheritedVariables = ["SSL_CERT_FILE", "SSL_CERT_DIR"];

export function repositoryOptions({ location, caCertificate }: BackupRepository): string[] {
  const lookup = location.kind === "s3" ? location.bucketLookup : null;
  return [
    ...(location.kind === "sftp" ? [sftpOption(location)] : []),
    ...(lookup === null ? [] : [`--option=s3.bucket-lookup=${lookup}`]),
    ...(caCertificate === null ? [] : [`--cacert=${confinedRoot}/ca.pem`]),
  ];
}

export function repositoryEnvironment(
  { location, variables, caCertificate }: BackupRepository,
  { httpProxy, httpsProxy, noProxy }: Proxies,
): Record<string, string> {
  const inherited = Object.entries(process.env).filter(([name]) =>
    inheritedVariables.includes(name),
  );
  const isSftp = location.kind === "sftp";
  return {
    ...Object.fromEntries(inherited),
    ...variables,
    HOME: homedir(),
    HTTP_PROXY: httpProxy,
    HTTPS_PROXY: httpsProxy,
    NO_PROXY: noProxy,
    SSH_PRIVATE_KEY: (isSftp && location.privateKey) || "",
    SSH_KNOWN_HOSTS: (isSftp && location.knownHosts) || "",
    CA_CERTIFICATE: caCertificate ?? "",
  };
}

/** Returns the option with the ssh command, which must never prompt or wait for a dead server. */
function sftpOption({ destination, port, privateKey, knownHosts }: SftpLocation): string {
  const words = [
    "ssh -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=15",
    privateKey === null ? "" : `-F /dev/null -o IdentitiesOnly=yes -i ${confinedRoot}/identity`,
    knownHosts === null ? "" : `-o UserKnownHostsFile=${confinedRoot}/known_hosts`,
    port === null ? "" : `-p ${port}`,
    `${destination} -s sftp`,
  ];
  return `--option=sftp.command=${words.filter((word) => word !== "").join(" ")}`;
}
