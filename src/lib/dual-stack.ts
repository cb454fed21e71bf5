/** Listens on both address families, as Docker does for the address 0.0.0.0. */

/** IPv6 is disabled in the kernel, or another program has the port for IPv6 only. */
const ipv6ErrorCodes: readonly unknown[] = ["EAFNOSUPPORT", "EADDRNOTAVAIL", "EADDRINUSE"];

/**
 * Calls `listen` with `host`. For 0.0.0.0, it first tries `::`, which accepts IPv4 connections too.
 * `listen` rejects with the system's error, or with an error whose cause it is.
 */
export async function listenDualStack<T>(
  host: string,
  listen: (host: string) => Promise<T>,
): Promise<T> {
  if (host !== "0.0.0.0") return await listen(host);
  try {
    return await listen("::");
  } catch (error) {
    const { code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
    if (!ipv6ErrorCodes.includes(code)) throw error;
    return await listen(host);
  }
}
