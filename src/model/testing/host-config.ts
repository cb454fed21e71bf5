/** Options of a user's container for tests: those of `docker run` without any. */
import { type HostConfig, type HostResources, plainHostConfig } from "../host-config.ts";

export function someHostResources(over: Partial<HostResources> = {}): HostResources {
  return { ...plainHostConfig.resources, ...over };
}

export function aHostConfig(over: Partial<HostConfig> = {}): HostConfig {
  return { ...plainHostConfig, ...over };
}
