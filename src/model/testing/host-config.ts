/** Test builders for host configs, based on the defaults of `docker run`. */
import { type HostConfig, type HostResources, plainHostConfig } from "../host-config.ts";

export function someHostResources(overrides: Partial<HostResources> = {}): HostResources {
  return { ...plainHostConfig.resources, ...overrides };
}

export function aHostConfig(overrides: Partial<HostConfig> = {}): HostConfig {
  return { ...plainHostConfig, ...overrides };
}
