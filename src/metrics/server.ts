/** Serves this node's metrics at /metrics for Prometheus. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { constants, createGzip } from "node:zlib";
import { errorMessage, failure } from "../lib/errors.ts";
import { joinAddress } from "../lib/host-port.ts";
import type { Log } from "../lib/log.ts";

export interface MetricsServer {
  close(): Promise<void>;
}
const contentType = "text/plain; version=0.0.4; charset=utf-8";

/** Starts the metrics server. Throws ShoalError("unavailable") if the address cannot be bound. */
export async function openMetrics(options: {
  readonly host: string;
  readonly port: number;
  /** Collects all metrics, and returns the chunks of their text in the Prometheus format. */
  readonly read: () => Promise<readonly Buffer[]>;
  /** Caps the connections of the server before it listens. */
  readonly limitConnections?: (server: Server) => void;
  readonly log: Log;
}): Promise<MetricsServer> {
  const { host, port, log } = options;
  let pendingRead: Promise<readonly Buffer[]> | null = null;
  // Concurrent scrapes share one collection, so the containers are measured only once.
  const read = () => {
    pendingRead ??= options.read().finally(() => {
      pendingRead = null;
    });
    return pendingRead;
  };
  const server = createServer((request, response) => {
    handleRequest(request, response, read).catch((error: unknown) => {
      log.error({ error }, "reading the metrics failed");
      if (response.headersSent) return void response.destroy();
      response.writeHead(500, { "content-type": "text/plain" });
      response.end(`reading the metrics: ${errorMessage(error)}\n`);
    });
  });
  options.limitConnections?.(server);
  await new Promise<void>((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening)
        log.error({ error }, "the metrics server could not accept a connection");
      const reason = errorMessage(error);
      reject(
        failure(
          "unavailable",
          `cannot listen on ${joinAddress(host, port)} for the metrics: ${reason}`,
          error,
        ),
      );
    });
    server.listen({ host, port });
  });
  return {
    async close() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

async function handleRequest(
  request: IncomingMessage,
  response: ServerResponse,
  read: () => Promise<readonly Buffer[]>,
): Promise<void> {
  const [path] = (request.url ?? "/").split("?");
  const isRead = request.method === "GET" || request.method === "HEAD";
  if (!isRead || path !== "/metrics") {
    response.writeHead(isRead ? 404 : 405, { "content-type": "text/plain" });
    response.end("the metrics are at GET /metrics\n");
    return;
  }
  const chunks = await read();
  const acceptsGzip = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
  const body = acceptsGzip ? [await compress(chunks)] : chunks;
  response.writeHead(200, {
    "content-type": contentType,
    "content-length": body.reduce((sum, { length }) => sum + length, 0),
    vary: "accept-encoding",
    ...(acceptsGzip && { "content-encoding": "gzip" }),
  });
  Readable.from(body).pipe(response);
}

/** Labels are repetitive, so the fastest level compresses well. */
function compress(chunks: readonly Buffer[]): Promise<Buffer> {
  return buffer(Readable.from(chunks).pipe(createGzip({ level: constants.Z_BEST_SPEED })));
}
