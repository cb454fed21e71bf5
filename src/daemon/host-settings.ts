/** Checks for `shoal doctor` that the host has the user and the bridge that the settings name. */
import { toolOutput } from "../io/host/read.ts";
import { errorMessage } from "../lib/errors.ts";
import { deviceGroup } from "../overlay-net/firewall/forwarding-rules.ts";
import {
  type BridgeSettings,
  fitBridgeSettings,
  noBridge,
} from "../overlay-net/plan/bridge-settings.ts";
import type { Config } from "./config/config.ts";
import { hostAccounts } from "./userns-remap/host-accounts.ts";
import { resolveRemap } from "./userns-remap/resolve.ts";

/** An entry of `ip -json -details address`. */
interface Link {
  readonly ifname: string;
  readonly mtu: number;
  readonly group?: string;
  readonly linkinfo?: { readonly info_kind?: string };
  readonly addr_info: readonly { readonly local: string; readonly prefixlen: number }[];
}

/** Returns the error with which the daemon would refuse to start, or null. It changes nothing. */
export async function checkHostSettings({
  usernsRemap,
  bridge,
}: Pick<Config, "usernsRemap" | "bridge">): Promise<string | null> {
  try {
    // The daemon creates the user of `default` itself.
    if (usernsRemap && usernsRemap.split(":")[0] !== "default")
      await resolveRemap(usernsRemap, hostAccounts);
    if (bridge.device !== null && bridge.device !== noBridge) await checkBridge(bridge);
    return null;
  } catch (error) {
    return errorMessage(error);
  }
}

async function checkBridge(settings: BridgeSettings): Promise<void> {
  const output = await toolOutput("ip", "-json", "-details", "address");
  if (!output) return;
  const links = JSON.parse(output) as readonly Link[];
  const externalBridges = links
    .filter(
      ({ linkinfo, group }) => linkinfo?.info_kind === "bridge" && group !== String(deviceGroup),
    )
    .map(({ ifname, mtu, addr_info: addresses }) => ({
      device: ifname,
      mtu,
      addresses: addresses.map(({ local, prefixlen }) => `${local}/${prefixlen}`),
      hasOtherPorts: false,
    }));
  fitBridgeSettings(settings, {
    routes: [],
    interfaces: links.map(({ ifname }) => ifname),
    externalBridges,
  });
}
