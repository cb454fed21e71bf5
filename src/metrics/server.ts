/** Serves this node's metrics at /metrics for Prometheus. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { promisify } from "node:util";
import { constants, gzip } from "node:zlib";
import { errorMessage, failure } from "../lib/errors.ts";
import { joinAddress } from "../lib/host-port.ts";
import type { Log } from "../lib/log.ts";

export interface MetricsServer {
  close(): Promise<void>;
}
const compress = promisify(gzip);
const contentType = "text/plain; version=0.0.4; charset=utf-8";

/** Starts the metrics server. Throws ShoalError("unavailable") if the address cannot be bound. */
export async function openMetrics(options: {
  readonly host: string;
  readonly port: number;
  /** Collects all metrics in the Prometheus text format. */
  readonly read: () => Promise<string>;
  /** Caps the connections of the server before it listens. */
  readonly limitConnections?: (server: Server) => void;
  readonly log: Log;
}): Promise<MetricsServer> {
  const { host, port, log } = options;
  let pendingRead: Promise<string> | null = null;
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
  read: () => Promise<string>,
): Promise<void> {
  const [path] = (request.url ?? "/").split("?");
  const isRead = request.method === "GET" || request.method === "HEAD";
  if (!isRead || path !== "/metrics") {
    response.writeHead(isRead ? 404 : 405, { "content-type": "text/plain" });
    response.end("the metrics are at GET /metrics\n");
    return;
  }
  const text = await read();
  const acceptsGzip = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
  // Labels are repetitive, so the fastest level compresses well.
  const body = acceptsGzip ? await compress(text, { level: constants.Z_BEST_SPEED }) : text;
  response.writeHead(200, {
    "content-type": contentType,
    "content-length": Buffer.byteLength(body),
    vary: "accept-encoding",
    ...(acceptsGzip && { "content-encoding": "gzip" }),
  });
  response.end(body);
}
