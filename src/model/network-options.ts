/** Driver options that are shared by several network drivers. */

export const mtuOption = "com.docker.network.driver.mtu";
export const vniOption = "com.docker.network.driver.overlay.vxlanid_list";
/** These options apply when a request does not set `EnableIPv4` or `EnableIPv6`. */
export const enableIpv4Option = "com.docker.network.enable_ipv4";
export const enableIpv6Option = "com.docker.network.enable_ipv6";

/** Parses a boolean as Go's strconv.ParseBool does. Returns null for any other text. */
export function parseBoolean(text: string): boolean | null {
  if (["1", "t", "T", "TRUE", "true", "True"].includes(text)) return true;
  return ["0", "f", "F", "FALSE", "false", "False"].includes(text) ? false : null;
}
