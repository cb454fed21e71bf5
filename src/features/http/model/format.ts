/** Formats the state of a route in the same words for commands and for the dashboard. */
import type { RouteStatus, TrafficStatus } from "./status.ts";

export function formatTarget({ Service, Port, Redirect, BuiltIn }: RouteStatus): string {
  if (BuiltIn !== "") return `(${BuiltIn})`;
  return Redirect === "" ? `${Service}:${Port}` : `-> ${Redirect}`;
}

export function formatTasks({ Tasks }: RouteStatus): string {
  return Tasks === null ? "-" : `${Tasks.Ready}/${Tasks.Desired}`;
}

/** Returns the time until the certificate expires, such as `89d`. */
export function formatValidity({ Certificate }: RouteStatus, nowMs: number): string {
  if (Certificate === null) return "-";
  const minutes = Math.floor((Date.parse(Certificate.NotAfter) - nowMs) / 60_000);
  if (minutes < 0) return "expired";
  if (minutes < 120) return `${minutes}m`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)}h` : `${Math.floor(minutes / 1440)}d`;
}

export function formatRate(traffic: TrafficStatus | null): string {
  if (traffic === null) return "-";
  const rate = traffic.RequestsPerSecond;
  return rate > 0 && rate < 0.1 ? "<0.1" : rate.toFixed(rate > 0 && rate < 10 ? 1 : 0);
}

export function formatErrorRate(traffic: TrafficStatus | null): string {
  if (traffic === null || traffic.Requests === 0) return "-";
  const percent = 100 * traffic.ErrorRate;
  return percent > 0 && percent < 0.1 ? "<0.1%" : `${Number(percent.toFixed(1))}%`;
}

export function formatLatency(traffic: TrafficStatus | null): string {
  const ms = traffic?.P95Ms ?? null;
  if (ms === null) return "-";
  if (ms < 0) return ">10s";
  return ms < 1000 ? `${ms}ms` : `${ms / 1000}s`;
}

export function formatState({ State, Problems: [first] }: RouteStatus): string {
  return first === undefined ? State : `${State}: ${first.Summary}`;
}

export function formatCertificate(
  route: RouteStatus,
  nowMs: number,
  shorten: (issuer: string) => string = (issuer) => issuer,
): string {
  const { Certificate, TLS } = route;
  if (Certificate === null) return TLS === "off" ? "off" : "-";
  return `${shorten(Certificate.Issuer)} (${formatValidity(route, nowMs)})`;
}

export function formatReason({ Problems }: RouteStatus): string {
  return Problems.map(({ Message }) => Message).join("; ");
}
