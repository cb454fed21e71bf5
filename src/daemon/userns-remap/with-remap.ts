/** Applies the `userns-remap` setting to the daemon's configuration. */

import type { Log } from "../../lib/log.ts";
import type { Config } from "../config/config.ts";
import { hostAccounts } from "./host-accounts.ts";
import { resolveRemap } from "./resolve.ts";

export async function withRemap(config: Config, log: Log): Promise<Config> {
  if (!config.usernsRemap) return config;
  const remap = await resolveRemap(config.usernsRemap, hostAccounts);
  if (remap !== null) {
    log.info({ ...remap }, "userns-remap maps the IDs of containers to subordinate IDs");
    return { ...config, containerDefaults: { ...config.containerDefaults, remap } };
  }
  const warning = "User namespaces: root cannot be remapped with itself; user namespaces are OFF";
  log.warn({}, warning);
  return { ...config, warnings: [...config.warnings, `WARNING: ${warning}`] };
}
