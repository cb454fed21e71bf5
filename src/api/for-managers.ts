/** The API as managers of the swarm may use it: for containers of tasks alone. */

import { createServer, type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import { ShoalError, statusOf } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Upgrades } from "./streams.ts";
import { refuseOthers } from "./task-requests.ts";

/** A server that listens nowhere: it is given its connections. */
export function serverForManagers(
  backend: Pick<Backend, "containers">,
  answer: (request: IncomingMessage, response: ServerResponse) => void,
  upgrades: Upgrades,
): Server {
  // Archives take as long as they take.
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    refuseOthers(backend, request.method, request.url).then(
      () => answer(request, response),
      (error: unknown) => refuse(response, error),
    );
  });
  upgrades.serve(server, answer, (request, socket, goOn) => {
    refuseOthers(backend, request.method, request.url).then(goOn, (error: unknown) =>
      refuse(responseOn(request, socket), error),
    );
  });
  return server;
}

function responseOn(request: IncomingMessage, socket: Duplex): ServerResponse {
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  response.assignSocket(socket as Parameters<ServerResponse["assignSocket"]>[0]);
  response.on("finish", () => socket.end());
  return response;
}

function refuse(response: ServerResponse, error: unknown): void {
  const status = error instanceof ShoalError ? statusOf(error.code) : 500;
  response.writeHead(status, { "content-type": "application/json" });
  response.end(`${JSON.stringify({ message: clientMessage(error) })}\n`);
}
