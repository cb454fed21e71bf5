/** Registers routes that stream, for upgraded connections and for plain HTTP requests. */
import type { FastifyInstance } from "fastify";
import { failure } from "../lib/errors.ts";
import type { ApiContext } from "./context.ts";
import { openStream } from "./reply.ts";
import { parseQuery, readJson } from "./request.ts";
import type { StreamHandler } from "./streams.ts";
import { versionOf } from "./version.ts";

/** A route for both kinds of clients. */
export function streamRoute(
  app: FastifyInstance,
  { upgrades, closing }: ApiContext,
  path: string,
  handler: StreamHandler,
): void {
  upgrades.add("POST", path, handler);
  app.post(path, async (request, reply) => {
    await handler({
      part: (name) => (request.params as Readonly<Record<string, string>>)[name] ?? "",
      query: parseQuery(request.url),
      version: versionOf(request.originalUrl),
      json: () => readJson(request),
      open(contentType) {
        openStream(reply, contentType, closing);
        const { headers } = request.raw;
        const hasBody =
          "transfer-encoding" in headers || Number(headers["content-length"] ?? 0) > 0;
        // Options of a library, which docker does not read; input has no such type.
        const speaks = hasBody && !/^application\/json\b/.test(headers["content-type"] ?? "");
        return {
          input: speaks && !request.raw.readableEnded ? request.raw : null,
          output: reply.raw,
        };
      },
      empty: (status) => void reply.code(status).send(),
    });
    return reply;
  });
}

/** A route for WebSockets alone. */
export function webSocketRoute(
  app: FastifyInstance,
  { upgrades }: ApiContext,
  path: string,
  handler: StreamHandler,
): void {
  upgrades.add("GET", path, handler);
  app.get(path, async () => {
    throw failure("invalid", "this address is for WebSockets: the request asks for no upgrade");
  });
}
