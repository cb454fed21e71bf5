/** User data for cloud-init that installs Shoal on a new machine and joins it to the swarm. */
import { failure } from "../lib/errors.ts";

export interface PackageSource {
  readonly url: string;
  readonly sha256: string;
}

const tokenFile = "/etc/shoal/join-token";
/** The URL and the digest are passed as arguments, so the shell never interprets them. */
const installScript = [
  "set -e",
  'file="$(mktemp -d)/shoal.deb"',
  'curl --fail --silent --show-error --location --retry 10 --output "$file" "$1"',
  'echo "$2  $file" | sha256sum --check',
  // Automatic updates often hold the dpkg lock during the first boot.
  'DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=600 install --yes "$file"',
  'rm -r "$(dirname "$file")"',
  "systemctl enable --now shoal",
].join("; ");

/**
 * Validates the package flags. Throws ShoalError("invalid") with the name of a missing or invalid
 * flag.
 */
export function parsePackageSource(url: string | null, sha256: string | null): PackageSource {
  if (url === null || !/^https?:\/\/\S+$/.test(url)) {
    throw failure(
      "invalid",
      "--format cloud-init needs --package-url with the http:// or https:// URL of Shoal's .deb",
    );
  }
  if (sha256 === null || !/^[0-9a-f]{64}$/i.test(sha256)) {
    throw failure(
      "invalid",
      "--format cloud-init needs --package-sha256 with the 64 digits that sha256sum prints for the .deb",
    );
  }
  return { url, sha256: sha256.toLowerCase() };
}

/** Returns a cloud-config document. Values are written as JSON, which is valid YAML. */
export function cloudConfig(
  token: string,
  managers: readonly string[],
  { url, sha256 }: PackageSource,
): string {
  const settings = JSON.stringify({ join: managers, "join-token-file": tokenFile });
  return [
    "#cloud-config",
    "packages: [curl]",
    "write_files:",
    "  - path: /etc/shoal/daemon.json",
    `    content: ${JSON.stringify(`${settings}\n`)}`,
    `  - path: ${tokenFile}`,
    '    permissions: "0600"',
    `    content: ${JSON.stringify(`${token}\n`)}`,
    "runcmd:",
    `  - ${JSON.stringify(["sh", "-c", installScript, "sh", url, sha256])}`,
    "",
  ].join("\n");
}
