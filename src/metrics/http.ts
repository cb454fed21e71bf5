/** The metrics of an entry node's HTTP proxy, and a manager's metrics for certificates. */
import {
  latencyBoundsMs,
  type RouteTraffic,
  statusClasses,
} from "../features/http/model/traffic.ts";
import { mapInSteps, type Steps } from "../lib/steps.ts";
import type { HttpProxyStatus } from "../model/node.ts";
import type { View } from "../store/types.ts";
import { type Family, family, gauge, histograms, joinLabels, writeLabels } from "./text.ts";

export interface ProxyMetrics {
  /** Undefined unless this is an entry node. */
  readonly status: HttpProxyStatus | undefined;
  totals(): readonly RouteTraffic[];
  getServiceName(serviceId: string): string | undefined;
}

const latencyName = "shoal_http_response_duration_seconds";
const latencyHelp = "Time from a request until the headers of its response.";
const bounds = latencyBoundsMs.map((ms) => ms / 1000);

export function* proxyFamilies(proxy: ProxyMetrics): Steps<readonly Family[]> {
  const { status } = proxy;
  if (status === undefined) return [];
  // A service that was removed has no name, and two series must not have the same labels.
  const totals = proxy
    .totals()
    .filter(({ serviceId }) => serviceId === "" || proxy.getServiceName(serviceId) !== undefined);
  const series = yield* mapInSteps(totals, ({ route, serviceId, isCanary, counts }) => {
    const labels = writeLabels({
      route,
      service_name: proxy.getServiceName(serviceId) ?? "",
      version: isCanary ? "canary" : "stable",
    });
    const histogram = { bounds, counts: [...counts.latencies], sum: counts.totalMs / 1000 };
    return {
      responses: statusClasses.map((code, index) => ({
        labels: joinLabels(labels, writeLabels({ code })),
        value: counts.statuses[index] ?? 0,
      })),
      abandoned: { labels, value: counts.abandoned ?? 0 },
      asleep: { labels, value: counts.asleep ?? 0 },
      latencies: histograms(latencyName, latencyHelp, [[labels, histogram]]).samples,
    };
  });
  return [
    gauge(
      "shoal_http_proxy_serving",
      "Whether this entry node's proxy accepts clients.",
      Number(status.isServing),
    ),
    {
      name: "shoal_http_responses_total",
      type: "counter",
      help: "Responses of this node's proxy.",
      samples: series.flatMap(({ responses }) => responses),
    },
    {
      name: "shoal_http_abandoned_requests_total",
      type: "counter",
      help: "Requests that ended without a response, such as when the client left.",
      samples: series.map(({ abandoned }) => abandoned),
    },
    {
      name: "shoal_http_asleep_requests_total",
      type: "counter",
      help: "Ignored requests that the proxy refused because their service sleeps.",
      samples: series.map(({ asleep }) => asleep),
    },
    {
      name: latencyName,
      type: "histogram",
      help: latencyHelp,
      samples: series.flatMap(({ latencies }) => latencies),
    },
  ];
}

export function* certificateFamilies(view: View): Steps<readonly Family[]> {
  const used = [...view.table("httpHosts").all()].filter(
    ({ stack, source }) => stack !== null && source.kind !== "off",
  );
  const hosts = yield* mapInSteps(used, (host) => ({
    ...host,
    labels: writeLabels({ host: host.name, source: host.source.kind }),
  }));
  return [
    family(
      "gauge",
      "shoal_http_certificate_expiry_timestamp_seconds",
      "Time at which the host name's certificate expires, or 0 if it has none.",
      hosts.map(({ labels, certificate }) => [labels, (certificate?.notAfter ?? 0) / 1000]),
    ),
    family(
      "gauge",
      "shoal_http_certificate_failures",
      "Attempts that have failed since the host name's last certificate.",
      hosts.map(({ labels, issuance }) => [labels, issuance?.failureCount ?? 0]),
    ),
  ];
}
