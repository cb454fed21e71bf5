/**
 * The DNS names of a deployer's service on a shared network. Stack files give every service its short
 * name as an alias, and many stacks have a `web`, so that name resolves only within the stack.
 */

export interface ScopedAliases {
  /** The aliases that other stacks resolve too. */
  readonly aliases: readonly string[];
  /** The aliases that only the service's stack resolves. It is absent if the names are not scoped. */
  readonly stackAliases?: readonly string[];
}

/** Returns true if the alias is the name that the service has in its stack file. */
export function isShortName(
  alias: string,
  serviceName: string,
  stack: string | undefined,
): boolean {
  return stack !== undefined && `${stack}_${alias}`.toLowerCase() === serviceName.toLowerCase();
}

export function scopeAliases(
  aliases: readonly string[],
  serviceName: string,
  stack: string | undefined,
): ScopedAliases {
  return {
    aliases: aliases.filter((alias) => !isShortName(alias, serviceName, stack)),
    stackAliases: aliases.filter((alias) => isShortName(alias, serviceName, stack)),
  };
}
