/** Driver options that networks of several drivers have. */

export const mtuOption = "com.docker.network.driver.mtu";
export const vniOption = "com.docker.network.driver.overlay.vxlanid_list";
/** These stand in for `EnableIPv4` and `EnableIPv6` when a request leaves the field unset. */
export const enableIpv4Option = "com.docker.network.enable_ipv4";
export const enableIpv6Option = "com.docker.network.enable_ipv6";

/** Parses a boolean as Go's strconv.ParseBool does. Returns null for any other text. */
export function parseBoolean(text: string): boolean | null {
  if (["1", "t", "T", "TRUE", "true", "True"].includes(text)) return true;
  return ["0", "f", "F", "FALSE", "false", "False"].includes(text) ? false : null;
}
