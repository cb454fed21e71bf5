/** Driver options of a network endpoint: the name of its interface and the sysctls of that interface. */
import { failure } from "../lib/errors.ts";

type Options = Readonly<Record<string, string>>;

/** The settings of a container's interface on one network. */
export interface InterfaceSettings {
  readonly interfaceName: string;
  /** The interface's sysctls, if any, in the form `net.ipv4.conf.IFNAME.forwarding=1`. */
  readonly sysctls?: readonly string[];
  /** True if a sysctl disables IPv6 on the interface, which then gets no IPv6 address. */
  readonly ipv6Disabled?: true;
}

const dockerPrefix = "com.docker.network.";
const ifnameOption = `${dockerPrefix}endpoint.ifname`;
const sysctlsOption = `${dockerPrefix}endpoint.sysctls`;

/** The kernel's rule for interface names, without `%`, which it would expand. */
const interfaceNamePattern = /^(?!\.{1,2}$)(?!.*[/:%])[!-~]{1,15}$/;
/** The Docker CLI converts options to lower case, so `ifname` is accepted too. */
const endpointSysctlPattern = /^net\.(ipv4|ipv6|mpls)\.(\w+)\.(?:IFNAME|ifname)\.(\w+=.*)$/;
/** The key of a container-wide sysctl that belongs to one interface. */
const interfaceKeyPattern = /^net\.(ipv4|ipv6|mpls)\.(conf|neigh)\.(.+)\.(\w+)$/;

/**
 * Throws for an invalid value or an unsupported Docker option. Other keys are treated as metadata.
 */
export function validateEndpointOptions(options: Options): void {
  const unknown = Object.keys(options).find(
    (name) => name.startsWith(dockerPrefix) && name !== ifnameOption && name !== sysctlsOption,
  );
  if (unknown !== undefined) {
    throw failure(
      "not-implemented",
      `the endpoint driver option ${unknown} is not supported; the supported options are ${ifnameOption} and ${sysctlsOption}`,
    );
  }
  const name = options[ifnameOption] ?? "";
  if (name !== "" && !interfaceNamePattern.test(name)) {
    throw failure(
      "invalid",
      `invalid interface name ${JSON.stringify(name)} in ${ifnameOption}: use 1 to 15 printable characters other than space, '/', ':' and '%'`,
    );
  }
  const invalidSysctl = options[sysctlsOption]
    ?.split(",")
    .find((sysctl) => !endpointSysctlPattern.test(sysctl));
  if (invalidSysctl !== undefined) {
    throw failure(
      "invalid",
      `unrecognised network interface sysctl '${invalidSysctl}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', 'X' must be 'ipv4', 'ipv6' or 'mpls'`,
    );
  }
}

/**
 * Returns the settings of a container's new interfaces, one for each entry of `endpoints`. An interface without a custom name gets
 * the first free `ethN`. `existing` names the interfaces that the container has already. Throws if a custom name is taken.
 */
export function planInterfaces(
  endpoints: readonly Options[],
  containerSysctls: Options,
  existing: readonly string[] = [],
): readonly InterfaceSettings[] {
  const usedNames = new Set(["lo", ...existing]);
  for (const name of endpoints.flatMap((options) => options[ifnameOption] || [])) {
    if (usedNames.has(name)) {
      throw failure(
        "internal",
        `error renaming interface to "${name}": file exists; the container already has an interface with this name, so choose another ${ifnameOption}`,
      );
    }
    usedNames.add(name);
  }
  return interfaceSettings(endpoints, containerSysctls, existing);
}

/**
 * Like `planInterfaces`, but never throws. Managers use it, so that a name conflict only fails the
 * task when it starts on its node.
 */
export function interfaceSettings(
  endpoints: readonly Options[],
  containerSysctls: Options,
  existing: readonly string[] = [],
): readonly InterfaceSettings[] {
  const usedNames = new Set([...existing, ...endpoints.map((options) => options[ifnameOption])]);
  let number = 0;
  return endpoints.map((options) => {
    while (usedNames.has(`eth${number}`)) number++;
    const interfaceName = options[ifnameOption] || `eth${number++}`;
    const sysctls = interfaceSysctls(interfaceName, options, containerSysctls);
    return {
      interfaceName,
      ...(sysctls.length > 0 && { sysctls }),
      ...(disablesIpv6(containerSysctls, sysctls) && { ipv6Disabled: true }),
    };
  });
}

/**
 * Returns the sysctls that do not belong to one of `interfaces`. They can be set before the
 * container has any interface.
 */
export function withoutInterfaceSysctls(sysctls: Options, interfaces: readonly string[]): Options {
  return Object.fromEntries(
    Object.entries(sysctls).filter(([key]) => {
      const name = interfaceKeyPattern.exec(toDottedKey(key))?.[3];
      return name === undefined || !interfaces.includes(name);
    }),
  );
}

/**
 * Returns true if IPv6 is disabled on an interface, given the container's sysctls and the
 * interface's sysctls.
 */
export function disablesIpv6(
  containerSysctls: Options,
  endpointSysctls: readonly string[] = [],
): boolean {
  const prefix = "net.ipv6.conf.IFNAME.disable_ipv6=";
  const value = endpointSysctls
    .findLast((sysctl) => sysctl.startsWith(prefix))
    ?.slice(prefix.length);
  if (value !== undefined) return Number(value) !== 0;
  return Object.entries(containerSysctls).some(
    ([key, text]) =>
      /^net\.ipv6\.conf\.(?:all|default)\.disable_ipv6$/.test(toDottedKey(key)) &&
      Number(text) !== 0,
  );
}

/** The endpoint's own sysctls come last, so they override the container's. */
function interfaceSysctls(name: string, options: Options, containerSysctls: Options): string[] {
  const inherited = Object.entries(containerSysctls).flatMap(([key, value]) => {
    const [, family, group, target, setting] = interfaceKeyPattern.exec(toDottedKey(key)) ?? [];
    return target === name ? [`net.${family}.${group}.IFNAME.${setting}=${value}`] : [];
  });
  const endpointSysctls = (options[sysctlsOption]?.split(",") ?? []).map((sysctl) =>
    sysctl.replace(endpointSysctlPattern, "net.$1.$2.IFNAME.$3"),
  );
  return [...inherited, ...endpointSysctls];
}

function toDottedKey(key: string): string {
  return key.replaceAll("/", ".");
}
