/** Tells access control about this node's image store, disk and built-in registry. */
import type { ImageHost } from "../features/access/backend/image-host.ts";
import { getHttpSettings } from "../features/http/control/lookup.ts";
import { getHost, joinAddress } from "../lib/host-port.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import type { View } from "../store/types.ts";
import { readScarcerSpace } from "./adapters/disk-usage/measure.ts";
import type { Config } from "./config/config.ts";

export function createImageHost(
  config: Pick<Config, "dataRoot" | "registry">,
  images: ImageStore,
): ImageHost {
  return {
    listRegistryHosts: (view) => listRegistryHosts(config, view),
    readSpace: () => readScarcerSpace(config.dataRoot),
    measure: (imageIds) => images.totalLayerBytes(imageIds),
    markCollectable: (tag) => images.collection.noteUse(tag),
  };
}

/** Returns the name of the registry's route, and the addresses of this node's listener. */
export function listRegistryHosts(
  { registry }: Pick<Config, "registry">,
  view: View,
): readonly string[] {
  const { mode, builtInHosts, httpsPort } = getHttpSettings(view);
  const name = mode === "off" ? null : builtInHosts.registry;
  const routed = name === null ? [] : [httpsPort === 443 ? name : `${name}:${httpsPort}`];
  if (registry === null) return routed;
  const { host, port } = registry;
  const isWildcard = ["0.0.0.0", "::", ""].includes(host);
  const isLoopback = /^(?:127\.|localhost$|::1$)/.test(host);
  const managers = [...view.table("nodes").by("manager", "yes")].flatMap(({ manager }) =>
    manager === null ? [] : getHost(manager.address),
  );
  const names = [...view.table("clusters").all()].flatMap((row) => row.userAuthority?.hosts ?? []);
  const hosts = [
    ...(isWildcard ? ["127.0.0.1"] : [host]),
    ...(isWildcard || isLoopback ? ["localhost"] : []),
    ...(isLoopback ? [] : [...managers, ...names]),
  ];
  return [...routed, ...hosts.map((one) => joinAddress(one, port))];
}
