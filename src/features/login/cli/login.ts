/** Logs a person or a pipeline in, and stores the certificate as a context. */

import { existsSync } from "node:fs";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { findContext, setCurrentContext, writeContext } from "../../../cli/context-store.ts";
import { contextDirectory } from "../../../cli/docker-config.ts";
import { pause, retry } from "../../../cli/polling.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { joinAddress } from "../../../lib/host-port.ts";
import { createSigningRequest, readKeyId } from "../../access/node/adapters/user-certificates.ts";
import { dashboardNameAdvice } from "../../http/control/login-issuers.ts";
import { formatUser } from "../model/identity.ts";
import { flowLifetimeMs } from "../model/login.ts";
import {
  type CertificateJson,
  type CertificateRequestJson,
  getConfirmationCode,
  type LoginInfo,
} from "../model/protocol.ts";
import {
  chooseManager,
  findByDashboard,
  findByFingerprint,
  parseTarget,
  readMessage,
  type Swarm,
  send,
} from "./connect.ts";
import { findJobToken } from "./job-token.ts";

export interface LoginOptions {
  readonly target: string;
  readonly fingerprints: readonly string[];
  readonly userName: string | null;
}

/** The time in which a manager may restart, or the swarm elect a leader. */
const outageMsMax = 30_000;
/** A login replaces only a context that has this description. */
const descriptionPrefix = "Shoal login of ";

export async function logIn(
  cli: Cli,
  { target, fingerprints, userName }: LoginOptions,
): Promise<void> {
  const name = chooseContextName(cli, target);
  const swarm = await (fingerprints.length > 0
    ? findByFingerprint(cli, target, fingerprints)
    : findByDashboard(cli, target));
  const manager = await chooseManager(cli, swarm);
  const { keyPem, csrPem } = await createSigningRequest();
  const token = await findJobToken(cli, manager.info.Audience);
  if (token === null) printLink(cli, manager.info, await readKeyId(csrPem), userName);
  const { address, issued } = await awaitCertificate(cli, swarm, manager.address, {
    CSR: csrPem,
    ...(token !== null && { Token: token }),
    ...(userName !== null && { User: userName }),
  });
  const user = formatUser(issued.User, issued.Identity);
  writeContext(cli.env, {
    name,
    description: `${descriptionPrefix}${user}`,
    host: `tcp://${joinAddress(address.host, address.port)}`,
    swarmId: null,
    tlsFiles: {
      "ca.pem": Buffer.from(issued.Authorities.join("")),
      "cert.pem": Buffer.from(issued.Certificate),
      "key.pem": Buffer.from(keyPem),
    },
  });
  setCurrentContext(cli.env, name);
  printLine(cli, `Logged in as ${user} until ${issued.ExpiresAt.replace(/\.\d+/, "")}.`);
  warn(cli, `Current context is now ${JSON.stringify(name)}`);
  const variable = ["DOCKER_HOST", "SHOAL_HOST", "DOCKER_CONTEXT"].find((key) => cli.env[key]);
  if (variable !== undefined && cli.env[variable] !== name) {
    warn(cli, `Warning: The environment variable ${variable} overrides it. Unset the variable.`);
  }
}

/** Returns the host's name, with a suffix if a context that no login has made has that name. */
function chooseContextName(cli: Cli, target: string): string {
  const host = parseTarget(target, 443)
    .host.replace(/:/g, "-")
    .replace(/^[-_.]+/, "");
  const names = [host, `${host}-login`].filter((name) => name.length > 1 && name !== "default");
  const free = names.find(
    (name) =>
      findContext(cli.env, name)?.description.startsWith(descriptionPrefix) ??
      !existsSync(contextDirectory(cli.env, "tls", name)),
  );
  if (free !== undefined) return free;
  throw failure(
    "conflict",
    say`logging in would replace the context "${names.at(-1) ?? ""}", which no login has made; if you do not need it, run ${command("context rm", names.at(-1), { flags: ["--force"] })}`,
  );
}

function printLink(cli: Cli, info: LoginInfo, keyId: string, userName: string | null): void {
  if (info.Issuers.length === 0) {
    throw failure(
      "failed-precondition",
      `this swarm has issuers only for pipelines, and this process has no ID token; set SHOAL_ID_TOKEN to one with the audience ${info.Audience}`,
    );
  }
  if (info.URL === null) throw failure("failed-precondition", dashboardNameAdvice);
  const query = new URLSearchParams({ key: keyId, ...(userName !== null && { user: userName }) });
  warn(cli, `Open this link in a browser, on any device:\n\n  ${info.URL}?${query}\n`);
  warn(cli, `Confirm there that the code is ${getConfirmationCode(keyId)}. Waiting...`);
}

async function awaitCertificate(
  cli: Cli,
  swarm: Swarm,
  first: Swarm["addresses"][number],
  request: Omit<CertificateRequestJson, "Host">,
) {
  let address: typeof first | null = first;
  const ask = async () => {
    const asked = address ?? (await chooseManager(cli, swarm)).address;
    address = null;
    const reply = await send(cli, asked, swarm.authorities, { ...request, Host: asked.host });
    if (reply.status >= 400) {
      const message = readMessage(reply) ?? `the manager responded with status ${reply.status}`;
      throw failure(reply.status === 503 ? "unavailable" : "unauthorized", message);
    }
    address = asked;
    return reply.status === 201 ? { address: asked, issued: reply.body as CertificateJson } : null;
  };
  for (const deadline = cli.now() + flowLifetimeMs; cli.now() < deadline; await pause(cli)) {
    const result = await retry(cli, outageMsMax, ask);
    if (result !== null) return result;
  }
  throw failure(
    "unauthorized",
    `the login was not confirmed within ${flowLifetimeMs / 60_000} minutes; run the command again for a new link`,
  );
}
