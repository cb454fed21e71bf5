/** Asks a site that has nothing to do with any case. */
import * as http from "node:http";
import { bystanderHost, type Target } from "./layout.ts";

const requestMsMax = 20_000;

export function isBystanderServed({ httpPort }: Target): Promise<boolean> {
  const signal = AbortSignal.timeout(requestMsMax);
  const options = { host: "127.0.0.1", port: httpPort, agent: false, signal };
  return new Promise((resolve) => {
    http
      .get({ ...options, headers: { host: bystanderHost } }, (response) => {
        resolve(response.resume().statusCode === 200);
      })
      .on("error", () => resolve(false));
  });
}
