/** Sockets of the Engine API: a unix socket with its mode, or TCP, with mutual TLS or in the clear. */
import { chmod, lstat, unlink } from "node:fs/promises";
import { createServer, IncomingMessage, type Server } from "node:http";
import { createServer as createTlsServer, type Server as TlsServer } from "node:https";
import { connect, type Socket } from "node:net";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { headerBytesMax, headersTimeoutMs, idleConnectionMs, socketProbeMs } from "./limits.ts";

export interface UnixSocket {
  readonly path: string;
  /** Permission bits of the file, 0o660. */
  readonly mode: number;
}
export interface TcpSocket {
  readonly host: string;
  readonly port: number;
  /** PEM texts. Clients must show a certificate that `ca` signed. Null: no TLS. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string } | null;
}

/** A socket that is open already and listens: systemd keeps it while the daemon is away, also where containers have it mounted. */
export interface OpenSocket {
  readonly fd: number;
}

/** First byte of every TLS connection. */
const tlsHandshake = 0x16;
const plainRefusal =
  "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/** Node.js upgrades a connection only if the request also has `Connection: Upgrade`; dockerd's BuildKit routes do not require it. */
class ApiRequest extends IncomingMessage {
  declare asksForUpgrade?: boolean;

  get upgrade(): boolean {
    if (this.asksForUpgrade === true) return true;
    const isBuildkit =
      this.method === "POST" && /^(\/v[\d.]+)?\/(session|grpc)$/.test(this.url ?? "");
    return isBuildkit && this.headers.upgrade === "h2c";
  }

  set upgrade(value: boolean) {
    this.asksForUpgrade = value;
  }
}

const options = {
  IncomingMessage: ApiRequest,
  maxHeaderSize: headerBytesMax,
  headersTimeout: headersTimeoutMs,
  keepAliveTimeout: idleConnectionMs,
  // Archives take as long as they take.
  requestTimeout: 0,
};

/** Listens with a server that `prepare` has given its handlers. Throws ShoalError("unavailable") when the address cannot be had. */
export async function openListener(
  where: UnixSocket | TcpSocket | OpenSocket,
  prepare: (server: Server) => void,
  log: Log,
): Promise<Server> {
  if ("path" in where) return openUnix(where, prepare, log);
  if ("fd" in where) {
    const server = createServer(options);
    prepare(server);
    await listening(server, `socket ${where.fd}`, log, () => server.listen({ fd: where.fd }));
    return server;
  }
  const mutual = {
    requestCert: true,
    rejectUnauthorized: true,
    minVersion: "TLSv1.2",
    // As node:http has it: `docker run` without -i ends its side at once and waits for the output.
    allowHalfOpen: true,
  } as const;
  const server =
    where.tls === null
      ? createServer(options)
      : answeringPlainClients(createTlsServer({ ...options, ...where.tls, ...mutual }));
  prepare(server);
  await listening(server, `${where.host}:${where.port}`, log, () =>
    server.listen({ host: where.host, port: where.port }),
  );
  return server;
}

/** The server tells clients that forgot TLS so, in Go's words, where it would end their connection without any. */
function answeringPlainClients<T extends Server | TlsServer>(server: T): T {
  const startTls = server.listeners("connection");
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) => {
    const drop = () => socket.destroy();
    socket.setTimeout(headersTimeoutMs, drop);
    socket.once("error", drop);
    socket.once("readable", () => {
      const begin: Buffer | null = socket.read();
      if (begin === null) {
        drop();
      } else if (begin[0] === tlsHandshake) {
        socket.setTimeout(0, drop);
        socket.off("error", drop);
        socket.unshift(begin);
        for (const start of startTls) start.call(server, socket);
      } else {
        socket.end(plainRefusal);
      }
    });
  });
  return server;
}

async function openUnix(
  where: UnixSocket,
  prepare: (server: Server) => void,
  log: Log,
): Promise<Server> {
  await removeDeadSocket(where.path);
  const server = createServer(options);
  prepare(server);
  await listening(server, where.path, log, () => {
    // The file must never be there with wider permissions; binding a path is synchronous.
    const before = process.umask(0o777 & ~where.mode);
    try {
      server.listen({ path: where.path });
    } finally {
      process.umask(before);
    }
  });
  await chmod(where.path, where.mode);
  return server;
}

function listening(server: Server, address: string, log: Log, start: () => void): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      // Later ones are of single connections (no file descriptor left): the listener goes on.
      if (server.listening)
        log.error({ error, address }, "the Engine API could not accept a connection");
      reject(
        failure(
          "unavailable",
          `cannot listen on ${address} for the Engine API: ${errorMessage(error)}`,
          error,
        ),
      );
    });
    start();
  });
}

/** A file that a killed daemon left is removed; one that somebody answers on is not. */
async function removeDeadSocket(path: string): Promise<void> {
  const found = await lstat(path).catch(() => null);
  if (found !== null && !found.isSocket() && !found.isSymbolicLink()) {
    throw failure(
      "unavailable",
      `cannot listen on ${path} for the Engine API: the path exists and is not a socket; move it away or choose another -H`,
    );
  }
  if (await answers(path)) {
    throw failure(
      "unavailable",
      `cannot listen on ${path} for the Engine API: another daemon answers there; stop it or choose another -H`,
    );
  }
  await unlink(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") {
      throw failure("unavailable", `cannot remove the old socket ${path}: ${error.message}`, error);
    }
  });
}

function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect({ path });
    const done = (answered: boolean) => {
      probe.destroy();
      resolve(answered);
    };
    probe.setTimeout(socketProbeMs, () => done(true));
    probe.once("connect", () => done(true));
    probe.once("error", () => done(false));
  });
}
