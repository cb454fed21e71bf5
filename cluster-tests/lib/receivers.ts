/** Receivers of alerts on this host: an HTTP server, and aiosmtpd as a real SMTP server. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { must } from "./command.ts";
import type { Swarm } from "./swarm.ts";

export interface WebhookRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

export interface WebhookServer {
  readonly url: string;
  close(): void;
}

/** Returns the address under which the machines reach this host. */
export async function findHostAddress(swarm: Swarm): Promise<string> {
  const [address = ""] = (await swarm.addresses()).values();
  return /src (\S+)/.exec(await must("ip", ["route", "get", address]))?.[1] ?? "";
}

/** Each request gets the status 200, unless `onRequest` returns "handled". */
export async function listenForWebhooks(
  host: string,
  onRequest: (request: WebhookRequest, response: ServerResponse) => unknown,
): Promise<WebhookServer> {
  const server = createServer(async (request, response) => {
    const { method = "", url: path = "", headers } = request;
    const body = await text(request).catch(() => null);
    if (body === null) return;
    if (onRequest({ method, path, headers, body }, response) !== "handled") response.end();
  });
  await once(server.listen(0, host), "listening");
  return {
    url: `http://${host}:${(server.address() as AddressInfo).port}`,
    close: () => server.close().closeAllConnections(),
  };
}

export interface Mail {
  readonly from: string;
  readonly to: readonly string[];
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
  readonly isEncrypted: boolean;
}

export interface MailServer {
  readonly address: string;
  readonly mails: readonly Mail[];
  close(): void;
}

/** It accepts the user "ops" with the password "p@ss/word", and refuses the recipient "gone". */
const mailProgram = `
import asyncio, email, email.policy, json, ssl, sys
from aiosmtpd.smtp import SMTP, AuthResult
host, mode, *files = sys.argv[1:]
context = None
if files:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*files)
class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("gone@"): return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"
    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        print(json.dumps({"from": envelope.mail_from, "to": envelope.rcpt_tos,
            "headers": {name.lower(): str(value) for name, value in mail.items()},
            "text": mail.get_content(), "isEncrypted": mode == "tls" or bool(session.ssl)}), flush=True)
        return "250 OK"
def check(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"ops", b"p@ss/word"), handled=False)
async def main():
    create = lambda: SMTP(Handler(), hostname="mail.test", authenticator=check, auth_require_tls=False,
        tls_context=context if mode == "starttls" else None)
    server = await asyncio.get_running_loop().create_server(create, host, 0, ssl=context if mode == "tls" else None)
    print(server.sockets[0].getsockname()[1], flush=True)
    await asyncio.to_thread(sys.stdin.read)
asyncio.run(main())
`;

/** `files` are the certificate and its key. The server ends with this process at the latest. */
export async function listenForMail(
  host: string,
  mode: "plain" | "starttls" | "tls" = "plain",
  files: readonly string[] = [],
): Promise<MailServer> {
  const child = spawn("/usr/bin/python3", ["-c", mailProgram, host, mode, ...files]);
  const errors = text(child.stderr);
  const mails: Mail[] = [];
  const port = await new Promise<string>((resolve, reject) => {
    createInterface({ input: child.stdout }).on("line", (line) => {
      if (line.startsWith("{")) mails.push(JSON.parse(line) as Mail);
      else resolve(line);
    });
    child.on("close", async () => reject(new Error(`the mail server has ended: ${await errors}`)));
  });
  return { address: `${host}:${port}`, mails, close: () => void child.stdin.end() };
}
