/** Checks the kernel's version and features. */
import type { Finding, KernelFacts } from "./types.ts";

/** Each feature's module, its build option, and the part of Shoal that needs it. */
const features = [
  ["overlay", "OVERLAY_FS", "the root file systems of containers"],
  ["veth", "VETH", "container networks"],
  ["bridge", "BRIDGE", "container networks"],
  ["vxlan", "VXLAN", "overlay networks"],
  ["br_netfilter", "BRIDGE_NETFILTER", "load balancing"],
  ["nf_tables", "NF_TABLES", "published ports and egress"],
  ["nft_ct", "NFT_CT", "published ports and egress"],
  ["nft_nat", "NFT_NAT", "published ports"],
  ["nft_fib_ipv4", "NFT_FIB_IPV4", "published ports"],
  ["nft_masq", "NFT_MASQ", "egress"],
  ["nft_numgen", "NFT_NUMGEN", "load balancing"],
  ["nft_reject_inet", "NFT_REJECT_INET", "network policy only"],
  ["esp4", "INET_ESP", "encrypted overlay networks only"],
] as const;

export function kernelFindings(kernel: KernelFacts): readonly Finding[] {
  return [
    versionFinding(kernel),
    ...features.map((feature) => featureFinding(kernel, feature)),
    ...bridgeFamilyFindings(kernel),
  ];
}

/** The bridge family is a part of nf_tables, so only the configuration shows that it is missing. */
function bridgeFamilyFindings({ config }: KernelFacts): readonly Finding[] {
  if (!/^# CONFIG_NF_TABLES_BRIDGE is not set/m.test(config ?? "")) return [];
  const message =
    "The kernel lacks the bridge family of nf_tables, which is required for network policy only.";
  const advice = "Boot a kernel with CONFIG_NF_TABLES_BRIDGE.";
  return [{ check: "kernel nf_tables bridge", status: "note", message, advice }];
}

function versionFinding({ release }: KernelFacts): Finding {
  const check = "kernel";
  const [major = 0, minor = 0] = release.split(".").map((part) => Number.parseInt(part, 10));
  if (major > 5 || (major === 5 && minor >= 12)) {
    return { check, status: "ok", message: `Linux ${release} is supported.` };
  }
  return {
    check,
    status: "failed",
    message: `Linux ${release} is older than 5.12.`,
    advice:
      "Upgrade to Linux 5.12 or later. An older kernel can start containers only if its distribution backported mount_setattr(2).",
  };
}

/** Returns `present` for a module that is loaded or built in, and `loadable` for one that the kernel loads on first use. */
export function moduleState(
  { builtIn, config, installed, loaded }: KernelFacts,
  module: string,
  option: string,
): "present" | "loadable" | "missing" | "unknown" {
  const moduleFilePattern = new RegExp(`(^|/)${module}\\.ko`, "m");
  const configValue = new RegExp(`^CONFIG_${option}=(.)`, "m").exec(config ?? "")?.[1];
  if (loaded.includes(module) || configValue === "y" || moduleFilePattern.test(builtIn ?? ""))
    return "present";
  if (moduleFilePattern.test(installed ?? "")) return "loadable";
  return config !== null || (builtIn !== null && installed !== null) ? "missing" : "unknown";
}

function featureFinding(
  kernel: KernelFacts,
  [module, option, purpose]: (typeof features)[number],
): Finding {
  const check = `kernel ${module}`;
  switch (moduleState(kernel, module, option)) {
    case "present":
      return { check, status: "ok", message: "The module is loaded or built in." };
    case "loadable":
      return { check, status: "ok", message: "The module is installed." };
    case "unknown":
      return {
        check,
        status: "skipped",
        message: "The kernel's configuration and module lists are not readable.",
      };
    case "missing":
      return {
        check,
        status: purpose.endsWith(" only") ? "note" : "failed",
        message: `The kernel lacks ${module}, which is required for ${purpose}.`,
        advice: `Install the modules of Linux ${kernel.release}, or boot a kernel with CONFIG_${option}.`,
      };
  }
}
