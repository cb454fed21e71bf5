/** Checks that Shoal has a package for the host's distribution. */
import { type Finding, skipped } from "./types.ts";

/** The first release of each distribution whose kernel and libraries are recent enough. */
const firstReleases: Readonly<Record<string, string>> = {
  debian: "12",
  ubuntu: "22.04",
  rhel: "9",
  centos: "9",
  almalinux: "9",
  rocky: "9",
  ol: "9",
  amzn: "2023",
  fedora: "40",
};

/** Only a note or a warning, because the other checks find what a host really lacks. */
export function distributionFinding(osRelease: string | null): Finding {
  const check = "distribution";
  if (osRelease === null)
    return skipped(check, { unavailable: "/etc/os-release is not readable." });
  const field = (key: string) => new RegExp(`^${key}=["']?([^"'\\n]*)`, "m").exec(osRelease)?.[1];
  const [id = "", version] = [field("ID"), field("VERSION_ID")];
  const name = field("PRETTY_NAME") ?? `${id} ${version ?? ""}`.trim();
  const first = Object.hasOwn(firstReleases, id) ? firstReleases[id] : undefined;
  if (first === undefined || version === undefined) {
    return { check, status: "note", message: `Shoal's packages are not made for ${name}.` };
  }
  if (version.localeCompare(first, "en", { numeric: true }) >= 0) {
    return { check, status: "ok", message: `Shoal has a package for ${name}.` };
  }
  const advice = `Upgrade to release ${first} or later.`;
  return { check, status: "warning", message: `${name} is too old for Shoal's packages.`, advice };
}
