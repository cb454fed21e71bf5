/**
 * Handles connections from BuildKit clients. The daemon is the gRPC server on `/grpc` connections
 * and the gRPC client on `/session` connections.
 */
import type { IncomingHttpHeaders } from "node:http";
import type { Duplex } from "node:stream";
import type { Backend } from "../../backend/backend.ts";
import type { ApiContext } from "../context.ts";
import { buildkitMethods } from "./control.ts";
import { serveCalls } from "./grpc.ts";
import { Sessions } from "./session.ts";
import { SessionBuilds } from "./session-build.ts";
import { Solves } from "./solves.ts";

export interface BuildkitConnections {
  /** Handles `POST /grpc`. */
  serve(connection: Duplex, backend: Backend): void;
  /** Handles `POST /session`. */
  addSession(connection: Duplex, headers: IncomingHttpHeaders): void;
  /** Handles `POST /build?version=2`. */
  readonly builds: SessionBuilds;
}

export function openBuildkit(context: ApiContext): BuildkitConnections {
  const sessions = new Sessions();
  const solves = new Solves(context, sessions);
  return {
    serve: (connection, backend) =>
      void serveCalls(connection, buildkitMethods({ ...context, backend }, sessions, solves)),
    addSession: (connection, headers) => void sessions.add(connection, headers),
    builds: new SessionBuilds(context, sessions),
  };
}
