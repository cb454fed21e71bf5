/** Checks whether a host is up, even if no process listens on the port. */

import { connect } from "node:net";
import { splitAddress } from "../../lib/host-port.ts";

/** Resolves to true if the host accepts or refuses a TCP connection to `host:port` in time. */
export function probeHost(address: string, timeoutMs: number): Promise<boolean> {
  const endpoint = splitAddress(address);
  if (endpoint === null || endpoint.host === "") return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect({ ...endpoint, timeout: timeoutMs }).unref();
    const finish = (responds: boolean): void => {
      socket.destroy();
      resolve(responds);
    };
    socket.on("connect", () => finish(true));
    socket.on("timeout", () => finish(false));
    socket.on("error", ({ code }: NodeJS.ErrnoException) =>
      finish(code === "ECONNREFUSED" || code === "ECONNRESET"),
    );
  });
}
