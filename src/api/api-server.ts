/** The interface of an API server, for the code that gives it connections. */

import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Server as TlsServer } from "node:https";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import type { Backend } from "../backend/backend.ts";
import type { Caller, Operation, Principal } from "../backend/requests.ts";
import type { InheritedSocket, TcpSocket, UnixSocket, UserSocket } from "./listen.ts";
import type { RouteTable } from "./route-table.ts";

/** Returns true if it answers the request itself. It serves the logins, which need no certificate. */
export type Intercept = (request: IncomingMessage, response: ServerResponse) => boolean;

export interface ApiServer {
  /**
   * Adds a listener. Throws ShoalError("unavailable") if the address cannot be bound.
   * `limitConnections` is called with the server before it accepts connections.
   */
  listen(
    endpoint: UnixSocket | TcpSocket | InheritedSocket,
    limitConnections?: (server: Server) => void,
  ): Promise<void>;
  /** Opens the listener for users, which its caller closes. `identify` returns a connection's caller. */
  listenForUsers(
    endpoint: UserSocket,
    identify: (socket: TLSSocket) => Caller,
    limitConnections: (server: Server) => void,
    intercept?: Intercept,
  ): Promise<TlsServer>;
  /** Serves a connection whose caller has been identified, such as a manager that forwards requests. */
  serveConnection(connection: Duplex, caller: Caller): void;
  /** Handles a request whose caller another server has authenticated. */
  handle(request: IncomingMessage, response: ServerResponse, caller: Caller): void;
  /** Rejects unless `caller` may perform an operation that has no API route. */
  admit(
    caller: Caller,
    operation: Operation,
    response: ServerResponse,
  ): Promise<{ readonly backend: Backend; readonly principal: Principal | null }>;
  readonly routes: Pick<RouteTable, "list" | "match">;
  /** Ends open streams, gives in-flight requests a short grace period, and closes all sockets. */
  close(): Promise<void>;
}
