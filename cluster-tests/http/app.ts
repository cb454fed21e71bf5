/**
 * The application behind the routes of the tests. It serves HTTP/1.1, WebSockets and gRPC on one
 * port, and exits at once on SIGTERM, so that only Shoal can keep its requests from failing.
 */
import * as http from "node:http";
import * as http2 from "node:http2";
import { createServer } from "node:net";
import { hostname } from "node:os";
import { WebSocketServer } from "ws";

const { VERSION: version = "1", STATUS: status = "200", PORT: port = "8000" } = process.env;

const http1 = http.createServer({ requestTimeout: 0 }, (request, response) => {
  const delayMs = Number(/^\/wait\/(\d+)/.exec(request.url ?? "")?.[1] ?? 0);
  const client = request.headers["x-forwarded-for"];
  let bytes = 0;
  const reply = () => {
    response.writeHead(Number(status), { "content-type": "text/plain" });
    const headers = request.url?.startsWith("/headers") ? request.headers : undefined;
    const answer = { version, task: hostname(), client, bytes, url: request.url, headers };
    response.end(JSON.stringify(answer));
  };
  request.on("data", (chunk: Buffer) => {
    bytes += chunk.length;
  });
  request.on("end", () => (delayMs > 0 ? setTimeout(reply, delayMs) : reply()));
});
new WebSocketServer({ server: http1 }).on("connection", (peer) => {
  peer.on("message", (data) => peer.send(data)).on("error", () => peer.terminate());
});

/** Every gRPC method returns the messages that it receives. */
const grpc = http2.createServer().on("stream", (stream: http2.ServerHttp2Stream) => {
  stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.on("error", () => stream.destroy()).pipe(stream);
});

createServer((socket) => {
  socket.on("error", () => socket.destroy());
  socket.once("readable", () => {
    const first = socket.read() as Buffer | null;
    if (first === null) return;
    socket.unshift(first);
    (first.toString("latin1", 0, 4) === "PRI " ? grpc : http1).emit("connection", socket);
  });
}).listen(Number(port), "0.0.0.0");
process.on("SIGTERM", () => process.exit(0));
