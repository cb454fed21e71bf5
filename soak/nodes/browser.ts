/** Sends requests to the HTTP proxies of real nodes. */
import { once } from "node:events";
import { get as getPlain, type IncomingMessage } from "node:http";
import { connect } from "node:http2";
import { Agent, get } from "node:https";
import { text } from "node:stream/consumers";
import type { TLSSocket } from "node:tls";
import type { Page, Visit } from "../site.ts";

const requestMsMax = 5_000;
/** The agent closes a connection that is idle for this long. */
const idleMsMax = 10_000;

const createAgent = () => new Agent({ keepAlive: true, timeout: idleMsMax });

export class Browser {
  #agent = createAgent();

  /** The connections that are in use finish their requests. */
  forgetConnections(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
    this.#agent.maxFreeSockets = 0;
    this.#agent = createAgent();
  }

  visit(address: string, visit: Visit): Promise<Page> {
    const { host, path, isPlain, authority } = visit;
    if (visit.isPost) return post(address, visit);
    const options = {
      host: address,
      port: visit.port ?? (isPlain ? 80 : 443),
      path,
      headers: {
        host: visit.port === undefined ? host : `${host}:${visit.port}`,
        ...visit.headers,
      },
      agent: visit.keepsAlive ? this.#agent : false,
      signal: AbortSignal.timeout(requestMsMax),
      servername: host,
      ...(authority ? { ca: authority } : { rejectUnauthorized: false }),
    };
    return new Promise((resolve, reject) => {
      const read = async (response: IncomingMessage): Promise<Page> => {
        const certificate = isPlain ? null : (response.socket as TLSSocket).getPeerCertificate();
        const headers = Object.entries(response.headers).map(([key, value]) => [key, `${value}`]);
        return {
          status: response.statusCode ?? 0,
          headers: Object.fromEntries(headers),
          serial: certificate?.serialNumber ?? null,
          body: await text(response),
        };
      };
      const send = isPlain ? getPlain : get;
      send(options, (response) => void read(response).then(resolve, reject)).on("error", reject);
    });
  }
}

/** Rejects if the proxy resets the stream, after which a browser would send the request again. */
async function post(address: string, { host, path }: Visit): Promise<Page> {
  const options = { host: address, servername: host, rejectUnauthorized: false };
  const session = connect(`https://${host}`, options).on("error", () => {});
  try {
    const signal = AbortSignal.timeout(requestMsMax);
    const stream = session.request({ ":method": "POST", ":path": path }, { signal }).end();
    const [headers] = await once(stream, "response", { signal });
    return { status: headers[":status"], headers: {}, serial: null, body: await text(stream) };
  } finally {
    session.destroy();
  }
}
