/** Opens a connection as the visitor or the trusted proxy of a case would. */
import { connect, type Socket } from "node:net";
import * as tls from "node:tls";
import type { Case } from "./generate.ts";
import type { Target } from "./layout.ts";

const secureContext = tls.createSecureContext();

/** Returns a connection on which the PROXY header has been written, if the case has one. */
export function connectTcp({ front }: Case, target: Target): Socket {
  const port = front.isTls ? target.httpsPort : target.httpPort;
  const socket = connect({ host: "127.0.0.1", port, localAddress: front.peer, noDelay: true });
  if (front.preamble !== null) socket.write(encodePreamble(front.preamble));
  return socket.on("error", () => {});
}

export function startTls(socket: Socket, { host }: Case, protocol: string): Socket {
  const options = { servername: host, ALPNProtocols: [protocol], rejectUnauthorized: false };
  return tls.connect({ socket, secureContext, ...options }).on("error", () => {});
}

function encodePreamble({ version, source, port }: NonNullable<Case["front"]["preamble"]>): Buffer {
  const isV6 = source.includes(":");
  const destination = isV6 ? "::1" : "127.0.0.1";
  if (version === 1) {
    return Buffer.from(`PROXY TCP${isV6 ? 6 : 4} ${source} ${destination} 50000 ${port}\r\n`);
  }
  const addresses = [source, destination].flatMap(encodeAddress);
  const fields = [...addresses, ...encodeWord(50_000), ...encodeWord(port)];
  const signature = Buffer.from("\r\n\r\n\0\r\nQUIT\n");
  const family = isV6 ? 0x21 : 0x11;
  return Buffer.from([...signature, 0x21, family, ...encodeWord(fields.length), ...fields]);
}

const encodeWord = (value: number) => [value >> 8, value & 0xff];

function encodeAddress(address: string): number[] {
  if (!address.includes(":")) return address.split(".").map(Number);
  const [left = [], right = []] = address.split("::").map((half) => half.match(/\w+/g) ?? []);
  const groups = [...left, ...Array(8 - left.length - right.length).fill("0"), ...right];
  return groups.flatMap((group) => encodeWord(Number.parseInt(group, 16)));
}
