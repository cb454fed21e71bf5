/**
 * Sends one request that takes over its connection, as attach and exec do in client libraries.
 * After the response's header it sends its standard input and closes its side of the connection.
 *
 * Usage: stream-client PATH BODY [HEADER...]
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";

const idleMsMax = 15_000;
const frameHeaderBytes = 8;

function formatRequest(path: string, body: string, headers: readonly string[]): string {
  const length = Buffer.byteLength(body);
  const isChunked = headers.includes("Transfer-Encoding: chunked");
  const chunks = `${length === 0 ? "" : `${length.toString(16)}\r\n${body}\r\n`}0\r\n\r\n`;
  const framing = isChunked ? [] : [`Content-Length: ${length}`];
  const lines = [`POST ${path} HTTP/1.1`, "Host: docker", ...headers, ...framing];
  return [...lines, "", isChunked ? chunks : body].join("\r\n");
}

/** Joins the frames of each stream, because their boundaries depend on timing. */
function demultiplex(bytes: Buffer): Record<string, string> {
  const streams: Record<string, string> = {};
  let rest = bytes;
  while (rest.length >= frameHeaderBytes && rest.readUIntBE(1, 3) === 0) {
    const name = `stream ${rest[0]}`;
    const end = frameHeaderBytes + rest.readUInt32BE(4);
    streams[name] = `${streams[name] ?? ""}${rest.subarray(frameHeaderBytes, end)}`;
    rest = rest.subarray(end);
  }
  return { ...streams, unframed: String(rest) };
}

const [path = "", body = "", ...headers] = process.argv.slice(2);
const input = readFileSync(0);
const socket = connect((process.env["DOCKER_HOST"] ?? "").replace("unix://", ""));
let received = Buffer.alloc(0);
socket.setTimeout(idleMsMax, () => socket.destroy(new Error(`no data for ${idleMsMax} ms`)));
socket.on("data", (chunk: Buffer) => {
  received = Buffer.concat([received, chunk]);
  if (!socket.writableEnded && received.includes("\r\n\r\n")) socket.end(input);
});
socket.write(formatRequest(path, body, headers));
await once(socket, "close");
const headerEnd = received.indexOf("\r\n\r\n");
const header = String(received.subarray(0, headerEnd));
const status = Number(header.split(" ")[1]);
const content = received.subarray(headerEnd + 4);
const type = /^content-type: (.*)$/im.exec(header)?.[1];
const result = status < 400 ? JSON.stringify({ type, ...demultiplex(content) }) : String(content);
process.stdout.write(`${result}\n${status}`);
process.exitCode = status < 400 ? 0 : 1;
