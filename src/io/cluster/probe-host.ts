/** Checks whether a host is up, even if no process listens on the port. */
import { connect } from "node:net";

/** Resolves to true if the host accepts or refuses a TCP connection to `host:port` in time. */
export function probeHost(address: string, timeoutMs: number): Promise<boolean> {
  const colon = address.lastIndexOf(":");
  const host = address.slice(0, colon).replace(/^\[|\]$/g, "");
  const port = Number(address.slice(colon + 1));
  if (colon < 1 || !Number.isInteger(port) || port < 1 || port > 65_535) {
    return Promise.resolve(false);
  }
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs }).unref();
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
