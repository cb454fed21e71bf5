/** Finds a manager for `shoal login`, and verifies it before the client sends a token. */

import { Agent, request } from "node:https";
import type { Cli } from "../../../cli/cli.ts";
import { readText } from "../../../io/http-client/read.ts";
import { isUnknownAuthority, Transport } from "../../../io/http-client/transport.ts";
import { systemTls } from "../../../io/http-client/trust.ts";
import { abbreviate } from "../../../lib/abbreviate.ts";
import { command, say } from "../../../lib/advice.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { getPort, type HostPort, joinAddress, splitAddress } from "../../../lib/host-port.ts";
import { defaultUserPort } from "../../access/model/user.ts";
import { getFingerprint } from "../../access/node/adapters/fingerprint.ts";
import { type LoginInfo, loginPaths } from "../model/protocol.ts";

const probeMs = 5_000;
const requestMs = 60_000;
const responseBytesMax = 256 * 1024;

/** How to reach the managers. */
export interface Swarm {
  readonly addresses: readonly HostPort[];
  /** The certificate authorities that the client has verified. */
  readonly authorities: readonly string[];
}

export interface Reply {
  readonly status: number;
  readonly body: unknown;
}

/** Fetches the authorities from the manager itself, and keeps those with one of the fingerprints. */
export async function findByFingerprint(
  cli: Cli,
  target: string,
  fingerprints: readonly string[],
): Promise<Swarm> {
  const address = parseTarget(target, defaultUserPort);
  const reply = await send(cli, address, null, null).catch((error: unknown) => {
    throw failure(
      "unavailable",
      `${errorMessage(error)}; with --ca, HOST must be a manager that has users, and its port ${address.port} must be open`,
    );
  });
  const authorities = readInfo(reply, target).Authorities.filter((pem) =>
    fingerprints.includes(getFingerprint(pem)),
  );
  if (authorities.length > 0) return { addresses: [address], authorities };
  throw failure(
    "forbidden",
    say`the certificate authority of ${target} does not have the fingerprint in --ca, so no token was sent; this is another swarm, or its authority was rotated. An admin gets the current fingerprint from ${command("issuer inspect", null, { rest: [{ placeholder: "NAME" }] })}`,
  );
}

/** Fetches the authorities and the managers' addresses from the dashboard, which has a trusted certificate. */
export async function findByDashboard(cli: Cli, target: string): Promise<Swarm> {
  const { host, port } = parseTarget(target, 443);
  const url = `https://${joinAddress(host, port)}${loginPaths.info}`;
  const reply = await fetchJson(cli, url, {}).catch((error: unknown) => {
    const advice = isUnknownAuthority(error)
      ? "trust its authority on this computer, or"
      : "HOST must be the dashboard's host name; otherwise";
    throw failure(
      "unavailable",
      say`${errorMessage(error)}; ${advice} name a manager and add --ca with the fingerprint from ${command("issuer inspect", null, { rest: [{ placeholder: "NAME" }] })}`,
    );
  });
  const { Authorities: authorities, Addresses: listed } = readInfo(reply, target);
  const [first] = listed;
  if (first === undefined) {
    throw failure(
      "failed-precondition",
      say`${target} accepts no users; an admin can create one with ${command("user create", null, { rest: [{ placeholder: "NAME" }, "--trust", { placeholder: "RULE" }] })}`,
    );
  }
  const texts = new Set([joinAddress(host, getPort(first) ?? defaultUserPort), ...listed]);
  return { authorities, addresses: [...texts].flatMap((text) => splitAddress(text) ?? []) };
}

/** Returns the first of the addresses at which a manager of this swarm answers. */
export async function chooseManager(
  cli: Cli,
  { addresses, authorities }: Swarm,
): Promise<{ readonly address: HostPort; readonly info: LoginInfo }> {
  const done = new AbortController();
  const signal = AbortSignal.any([cli.signal, done.signal]);
  const probes = addresses.map((address) =>
    send({ signal }, address, authorities, null)
      .then((reply) => ({ address, info: readInfo(reply, address.host) }))
      .catch(errorMessage),
  );
  const reasons: string[] = [];
  for (const probe of probes) {
    const result = await probe;
    if (typeof result === "string") {
      reasons.push(result);
      continue;
    }
    done.abort();
    return result;
  }
  throw failure(
    "unavailable",
    `no manager can be reached: ${reasons.slice(0, 5).join("; ")}. Open that port in the managers' firewall`,
  );
}

/**
 * Requests the swarm's description, or with a `body` a certificate. Only managers have server
 * certificates of the authorities, so the name is not compared: the login adds it to them.
 */
export async function send(
  { signal }: Pick<Cli, "signal">,
  { host, port }: HostPort,
  authorities: readonly string[] | null,
  body: object | null,
): Promise<Reply> {
  const agent = new Agent(
    authorities === null
      ? { rejectUnauthorized: false }
      : { ca: [...authorities], rejectUnauthorized: true, checkServerIdentity: () => undefined },
  );
  // A manager that has lost power refuses no connection, so the handshake has a shorter deadline.
  const unreachable = new AbortController();
  const handshake = setTimeout(() => unreachable.abort(), probeMs);
  const deadline = AbortSignal.timeout(body === null ? probeMs : requestMs);
  const options = {
    ...(body === null
      ? { method: "GET", path: loginPaths.info }
      : {
          method: "POST",
          path: loginPaths.certificate,
          headers: { "content-type": "application/json" },
        }),
    signal: AbortSignal.any([signal, deadline, unreachable.signal]),
  };
  try {
    return await new Promise<Reply>((resolve, reject) => {
      request({ host, port, agent, ...options }, (response) =>
        readReply(response.statusCode ?? 0, response).then(resolve, reject),
      )
        .on("socket", (socket) => socket.once("secureConnect", () => clearTimeout(handshake)))
        .on("error", reject)
        .end(body === null ? undefined : JSON.stringify(body));
    });
  } catch (error) {
    const reason =
      deadline.aborted || unreachable.signal.aborted ? "no response" : errorMessage(error);
    throw failure("unavailable", `connecting to ${joinAddress(host, port)}: ${reason}`, error);
  } finally {
    clearTimeout(handshake);
    agent.destroy();
  }
}

/** Sends a GET request with this computer's trust and proxy settings. */
export async function fetchJson(
  cli: Cli,
  url: string,
  headers: Readonly<Record<string, string>>,
): Promise<Reply> {
  const transport = new Transport(cli.env);
  try {
    const signal = AbortSignal.any([cli.signal, AbortSignal.timeout(requestMs)]);
    const options = { method: "GET", url, headers, signal, redirectsMax: 0 } as const;
    const response = await transport.send(options, systemTls);
    return await readReply(response.status, response.body);
  } finally {
    await transport.close();
  }
}

/** Returns the message of an error response, or null. */
export function readMessage({ body }: Reply): string | null {
  const message = (body as { message?: unknown } | null)?.message;
  return typeof message === "string" ? abbreviate(message, 1000) : null;
}

async function readReply(status: number, stream: AsyncIterable<Uint8Array>): Promise<Reply> {
  const text = await readText(stream, responseBytesMax, "logging in");
  try {
    return { status, body: JSON.parse(text) };
  } catch {
    return { status, body: null };
  }
}

function readInfo(reply: Reply, target: string): LoginInfo {
  const info = reply.body as LoginInfo | null;
  if (reply.status === 200 && Array.isArray(info?.Authorities)) return info;
  const message = reply.status === 400 || reply.status === 503 ? readMessage(reply) : null;
  throw failure(
    reply.status === 503 ? "unavailable" : "failed-precondition",
    message ??
      `${target} offers no login (status ${reply.status}); it is not a swarm's dashboard or manager, or it runs an earlier release. For a registry, use \`docker login\` or \`shoal registry login\``,
  );
}

/** Accepts `HOST`, `HOST:PORT`, and the address of the dashboard or of a context. */
export function parseTarget(target: string, defaultPort: number): HostPort {
  const bare = target.replace(/^(https|tcp):\/\//i, "").replace(/\/(#.*)?$/, "");
  const address = splitAddress(bare.toLowerCase(), defaultPort);
  if (address !== null && /^[\w.:-]+$/.test(address.host)) return address;
  throw failure("invalid", `invalid host ${JSON.stringify(target)}: expected HOST or HOST:PORT`);
}
