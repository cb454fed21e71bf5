/** Formats the output of `node inspect --pretty` as the Docker CLI does, and adds devices and the feature level. */

import type { NodeJson } from "../../specs/engine-types.ts";
import { escapeValues } from "./escape.ts";
import { bytesSize } from "./units.ts";

export function nodePretty(rawNode: NodeJson): string {
  const node = escapeValues(rawNode);
  const description = node.Description ?? {};
  const lines: string[] = [`ID:\t\t\t${node.ID}`];
  if (node.Spec.Name) lines.push(`Name:\t\t\t${node.Spec.Name}`);
  const labels = Object.entries(node.Spec.Labels ?? {});
  if (labels.length > 0) lines.push("Labels:", ...sortedEntries(labels, " - "));
  lines.push(
    `Hostname:              \t${description.Hostname ?? ""}`,
    `Joined at:             \t${goTime(node.CreatedAt)}`,
    "Status:",
    ` State:\t\t\t${capitalize(node.Status.State)}`,
  );
  if (node.Status.Message)
    lines.push(` Message:              \t${capitalize(node.Status.Message)}`);
  lines.push(
    ` Availability:         \t${capitalize(node.Spec.Availability)}`,
    ` Address:\t\t${node.Status.Addr ?? ""}`,
  );
  if (node.Status.RebootRequired === true) lines.push(" Reboot:\t\tRequired");
  if (node.Status.Distance !== undefined) {
    const { RoundTrip, Variation, ExtraTimeout } = node.Status.Distance;
    lines.push(
      ` Round Trip:\t\t${RoundTrip / 1e6}ms (varies by ${Variation / 1e6}ms)`,
      ` Extra Timeout:\t\t${ExtraTimeout / 1e9}s`,
    );
  }
  if (node.ManagerStatus) {
    lines.push(
      "Manager Status:",
      ` Address:\t\t${node.ManagerStatus.Addr ?? ""}`,
      ` Raft Status:\t\t${capitalize(node.ManagerStatus.Reachability ?? "")}`,
      ` Leader:\t\t${node.ManagerStatus.Leader === true ? "Yes" : "No"}`,
    );
  }
  lines.push(
    "Platform:",
    ` Operating System:\t${description.Platform?.OS ?? ""}`,
    ` Architecture:\t\t${description.Platform?.Architecture ?? ""}`,
    "Resources:",
    ` CPUs:\t\t\t${Math.trunc((description.Resources?.NanoCPUs ?? 0) / 1e9)}`,
    ` Memory:\t\t${bytesSize(description.Resources?.MemoryBytes ?? 0)}`,
  );
  for (const { NamedResourceSpec: named } of description.Resources?.GenericResources ?? []) {
    if (named !== undefined) lines.push(` Device:\t\t${named.Kind}=${named.Value}`);
  }
  const plugins = new Map<string, string[]>();
  for (const { Type, Name } of description.Engine?.Plugins ?? []) {
    plugins.set(Type, [...(plugins.get(Type) ?? []), Name]);
  }
  if (plugins.size > 0) {
    lines.push("Plugins:");
    for (const type of [...plugins.keys()].sort()) {
      lines.push(` ${type}:\t\t${(plugins.get(type) ?? []).join(", ")}`);
    }
  }
  lines.push(`Engine Version:\t\t${description.Engine?.EngineVersion ?? ""}`);
  const level = description.Engine?.FeatureLevel;
  if (level !== undefined) lines.push(`Feature Level:\t\t${level}`);
  const engineLabels = Object.entries(description.Engine?.Labels ?? {});
  if (engineLabels.length > 0) lines.push("Engine Labels:", ...sortedEntries(engineLabels, " - "));
  const tls = description.TLSInfo;
  if (tls?.TrustRoot) {
    lines.push(
      "TLS Info:",
      " TrustRoot:",
      rawNode.Description?.TLSInfo?.TrustRoot ?? "",
      ` Issuer Subject:\t${tls.CertIssuerSubject ?? ""}`,
      ` Issuer Public Key:\t${tls.CertIssuerPublicKey ?? ""}`,
    );
  }
  return `${lines.join("\n")}\n`;
}

/**
 * Formats a UTC time like Go's Time.String, but in lower case as Docker prints it: `2026-11-20
 * 15:01:07.768212858 +0000 utc`.
 */
export function goTime(time: string): string {
  const match = /^(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(\.\d*?)?0*Z$/.exec(time);
  if (match === null) return time;
  const fraction = match[3] === undefined || match[3] === "." ? "" : match[3];
  return `${match[1]} ${match[2]}${fraction} +0000 utc`;
}

function sortedEntries(entries: readonly (readonly [string, string])[], prefix: string): string[] {
  return [...entries]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${prefix}${key}=${value}`);
}
function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
