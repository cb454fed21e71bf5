/** Recognizes the Traefik services that route requests to a service. */
import { usesCanaryLabels } from "../../model/canary.ts";
import { isRouted } from "../../model/http-routes.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { readTaskApiAccess } from "../../model/task-api.ts";
import type { View } from "../../store/types.ts";

const noPoolFlag = "--serversTransport.maxIdleConnsPerHost=-1";
const portLabel = /^traefik\.(http|tcp)\.services\.[^.]+\.loadbalancer\.server\.port$/i;

/** The result is cached per view, because every service on a proxy's network needs it. */
const proxiesByNetwork = new WeakMap<View, Map<string, readonly ServiceSpec[]>>();
const hasTraefik = new WeakMap<View, boolean>();

/** Returns the proxies on the networks of a service that has the label `traefik.enable=true`. */
export function findProxies(view: View, { labels, task }: ServiceSpec): readonly ServiceSpec[] {
  if (labels["traefik.enable"] !== "true") return [];
  const cache = proxiesByNetwork.get(view) ?? new Map<string, readonly ServiceSpec[]>();
  proxiesByNetwork.set(view, cache);
  return task.networks.flatMap(({ target }) => {
    const proxies =
      cache.get(target) ??
      [...view.table("services").by("network", target)].map(({ spec }) => spec).filter(isProxy);
    cache.set(target, proxies);
    return proxies;
  });
}

export function listRoutedPorts({ labels }: ServiceSpec): readonly string[] {
  return Object.entries(labels).flatMap(([key, value]) => (portLabel.test(key) ? value : []));
}

/** Warns if a proxy reuses its connections to the virtual IP, whose rules then miss its requests. */
export function connectionPoolWarnings(view: View, spec: ServiceSpec): string[] {
  const { labels } = spec;
  const steersTraffic =
    usesCanaryLabels(labels) || labelText(shoalLabels.ready, labels) !== undefined;
  const usesVirtualIp = ["swarm", "docker"].some(
    (one) => labels[`traefik.${one}.lbswarm`] === "true",
  );
  const hasOwnTransport = Object.keys(labels).some((key) => /\.serverstransport$/i.test(key));
  if (!steersTraffic || !usesVirtualIp || hasOwnTransport) return [];
  // The settings of a proxy without flags are in a file or in variables, and are not examined.
  const proxy = findProxies(view, spec).find((one) => {
    const words = listWords(one);
    return words.includes("--providers.swarm") && !/maxidleconnsperhost[= ]-\d/.test(words);
  });
  if (proxy === undefined) return [];
  return [
    `the proxy ${proxy.name} reuses its connections, so canaries and readiness checks do not control its requests; start it with ${noPoolFlag}`,
  ];
}

/** A service with a route of Shoal's has moved away from Traefik, so its labels are no surprise. */
export function unusedLabelWarnings(view: View, spec: ServiceSpec, before?: ServiceSpec): string[] {
  const isNew = usesTraefik(spec) && (before === undefined || !usesTraefik(before));
  if (!isNew || isRouted(spec.labels) || runsTraefik(view)) return [];
  return [
    `its traefik.* labels have no effect, because no service of the swarm runs Traefik; to serve it with Shoal's proxy, add ${shoalLabels.http.key}=HOST:PORT to deploy.labels`,
  ];
}

function usesTraefik({ labels, task }: ServiceSpec): boolean {
  const all = { ...task.container.labels, ...labels };
  return (
    all["traefik.enable"] !== "false" && Object.keys(all).some((key) => key.startsWith("traefik."))
  );
}

function runsTraefik(view: View): boolean {
  const isTraefik = ({ spec }: Service) =>
    /traefik(?!\/whoami)/.test(spec.task.container.image) ||
    listWords(spec).includes("--providers.");
  const result = hasTraefik.get(view) ?? [...view.table("services").all()].some(isTraefik);
  hasTraefik.set(view, result);
  return result;
}

function isProxy(spec: ServiceSpec): boolean {
  const { image, mounts } = spec.task.container;
  const hasSocket =
    readTaskApiAccess(spec.labels)?.kind === "discover" ||
    mounts.some(({ kind, source }) => kind === "bind" && source?.endsWith("/docker.sock"));
  return hasSocket && (image.includes("traefik") || listWords(spec).includes("--providers.swarm"));
}

function listWords({ task: { container } }: ServiceSpec): string {
  return [...container.command, ...container.args].join(" ").toLowerCase();
}
