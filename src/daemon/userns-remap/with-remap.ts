/** Applies the `userns-remap` setting to the daemon's configuration. */

import { checkUserNamespaces } from "../../io/native/user-namespace-check.ts";
import { failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Config } from "../config/config.ts";
import { hostAccounts } from "./host-accounts.ts";
import { resolveRemap } from "./resolve.ts";

/** Throws if the host cannot map IDs. It writes nothing to the data root. */
export async function withRemap(config: Config, log: Log): Promise<Config> {
  if (!config.usernsRemap) return config;
  const remap = await resolveRemap(config.usernsRemap, hostAccounts);
  if (remap !== null) {
    const { problem } = await checkUserNamespaces(
      config.coreBinary,
      config.dataRoot,
      config.containerDefaults.defaultRuntime,
    );
    if (problem !== null) {
      const message = `userns-remap is set, but this host cannot run containers in a user namespace: ${problem}; correct that, or remove the setting`;
      throw failure("failed-precondition", message);
    }
    log.info({ ...remap }, "userns-remap maps the IDs of containers to subordinate IDs");
    return { ...config, containerDefaults: { ...config.containerDefaults, remap } };
  }
  const warning = "User namespaces: root cannot be remapped with itself; user namespaces are OFF";
  log.warn({}, warning);
  return { ...config, warnings: [...config.warnings, `WARNING: ${warning}`] };
}
