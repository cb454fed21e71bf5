/** Sends to real servers on loopback. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import {
  listenForMail,
  listenForWebhooks,
  type WebhookRequest,
} from "../../../../../cluster-tests/lib/receivers.ts";
import { systemClock } from "../../../../io/host/system-clock.ts";
import type { AlertMessage, ReceiverSpec } from "../../model/alert.ts";
import { aMessage, anEntry, aReceiverSpec } from "../../model/testing/rows.ts";
import { guardLookup } from "./connections.ts";
import { createSender } from "./sender.ts";

const signingKey = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;
const hasMailServer = spawnSync("/usr/bin/python3", ["-c", "import aiosmtpd"]).status === 0;

interface Options {
  readonly message?: AlertMessage;
  readonly environment?: Record<string, string>;
  readonly timeoutMs?: number;
}

function send(url: string, spec: Partial<ReceiverSpec> = {}, options: Options = {}): Promise<void> {
  const { message = aMessage(), environment = {}, timeoutMs = 30_000 } = options;
  const receiver = { spec: aReceiverSpec(spec), signingKey };
  return createSender(environment, systemClock, {
    requestMs: timeoutMs,
    stepMs: timeoutMs,
    confirmationMs: 30_000,
  })({ receiver, url: new URL(url), message });
}

async function serve(
  respond: (response: ServerResponse) => unknown = (response) => response.end(),
) {
  const requests: WebhookRequest[] = [];
  const server = await listenForWebhooks("127.0.0.1", (request, response) => {
    requests.push(request);
    respond(response);
    return "handled";
  });
  onTestFinished(server.close);
  return { url: server.url, requests };
}

test("the standardwebhooks package accepts the signature, but not for another body", async () => {
  const { url, requests } = await serve();
  await send(`${url}/hook?a=1`, {}, { message: aMessage([anEntry({ Cause: 'größer "als" 😀' })]) });
  const [{ path, body, headers }] = requests as [WebhookRequest];
  const verify = (text: string) =>
    new Webhook(signingKey).verify(text, headers as Record<string, string>);
  expect(path).toBe("/hook?a=1");
  expect(verify(body)).toMatchObject({
    type: "shoal.alerts",
    data: { Alerts: [{ Cause: 'größer "als" 😀' }] },
  });
  expect(() => verify(body.replace("web", "wob"))).toThrow();
});

test("credentials in the URL become a header, and a heartbeat has no body", async () => {
  const { url, requests } = await serve();
  await send(`${url.replace("//", "//:tk%40x@")}/topic`, { format: "ntfy" });
  await send(`${url}/ping`, { format: "heartbeat" });
  expect(requests).toMatchObject([
    { method: "POST", headers: { authorization: `Basic ${btoa(":tk@x")}` } },
    { method: "GET", path: "/ping", body: "" },
  ]);
});

test("a request goes through the daemon's proxy", async () => {
  const { url, requests } = await serve();
  await send("http://receiver.test/hook", {}, { environment: { HTTP_PROXY: url } });
  expect(requests).toMatchObject([{ path: "http://receiver.test/hook" }]);
});

test.for<[string, (response: ServerResponse) => unknown, RegExp]>([
  [
    "an error",
    (response) => response.writeHead(500, "body").end("body"),
    /status 500 Internal Server Error$/,
  ],
  [
    "a redirect",
    (response) => response.writeHead(302, { location: "/other" }).end(),
    /not followed$/,
  ],
  ["a closed connection", (response) => response.destroy(), /closed without a response$/],
])("%s is reported without the path or the body", async ([, respond, reason]) => {
  const { url, requests } = await serve(respond);
  const error = String(await send(`${url}/token`).catch(String));
  expect(error).toMatch(reason);
  expect(error).not.toMatch(/token|body/);
  expect(requests).toHaveLength(1);
});

test.for([
  [503, "", "temporary", 0],
  [429, "120", "temporary", 120_000],
  [429, "soon", "temporary", 0],
  [413, "", "content", 0],
  [401, "", "login", 0],
  [404, "", "address", 0],
] as const)(
  "the status %d with Retry-After %j is %s",
  async ([status, wait, kind, retryAfterMs]) => {
    const { url } = await serve((response) =>
      response.writeHead(status, { "retry-after": wait }).end(),
    );
    await expect(send(url)).rejects.toMatchObject({ kind, retryAfterMs });
  },
);

describe("a scripted mail server", () => {
  const spec = { format: "mail", from: "swarm@a.test", to: ["ops@b.test"] } as const;

  /** `reply` gets each command, and "." for the message. Without a result, the server accepts. */
  async function script(reply: (line: string) => string | undefined | Promise<undefined>) {
    const server = createServer(async (socket) => {
      socket.on("error", () => {}).write("220 ready\r\n");
      let isInData = false;
      for await (const line of createInterface({ input: socket }).on("error", () => {})) {
        if (isInData && line !== ".") continue;
        isInData = line === "DATA";
        const usual = { EHLO: "250-hello\r\n250 AUTH PLAIN", AUTH: "235 ok", DATA: "354 go on" };
        socket.write(
          `${(await reply(line)) ?? Reflect.get(usual, line.slice(0, 4)) ?? "250 ok"}\r\n`,
        );
      }
    }).listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    return `smtp://ops:pw@127.0.0.1:${(server.address() as AddressInfo).port}?tls=off`;
  }

  test("is greeted with the sender's domain, and may take long to confirm a message", async () => {
    const lines: string[] = [];
    const url = await script((line) => {
      lines.push(line);
      return line === "." ? delay(2_500) : undefined;
    });
    await send(url, spec, { timeoutMs: 2_000 });
    expect([lines[0], lines.at(-1)]).toEqual(["EHLO a.test", "."]);
  });

  test.for([
    ["EHLO", "421 later", "temporary", "connection with the code 421 in reply to EHLO"],
    ["AUTH", "535 no", "login", "password with the code 535"],
    ["AUTH", "454 later", "temporary", "454"],
    ["RCPT", "550 unknown", "address", "550 in reply to RCPT TO"],
    ["RCPT", "450 greylisted", "temporary", "450"],
    [".", "550 spam", "content", "message with the code 550 in reply to DATA"],
    [".", "451 later", "temporary", "451"],
  ] as const)("that answers %s with %s refuses as %s", async ([command, answer, kind, text]) => {
    const url = await script((line) => (line.startsWith(command) ? answer : undefined));
    const message = expect.stringContaining(text);
    await expect(send(url, spec)).rejects.toMatchObject({ kind, message });
  });
});

test("an endless response does not hold the sender", async () => {
  const { url } = await serve((response) => response.write("x"));
  await expect(send(url)).resolves.toBeUndefined();
});

test.for(["http", "smtp"])(
  "a silent %s server is given up, and its connection closed",
  async (scheme) => {
    const server = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    await import("./mail-sender.ts");
    const closed = once(server, "connection").then(([socket]) => once(socket.resume(), "close"));
    const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const spec =
      scheme === "smtp" ? ({ format: "mail", from: "a@a.test", to: ["b@b.test"] } as const) : {};
    await expect(send(url, spec, { timeoutMs: 1_000 })).rejects.toThrow(
      /did not answer within 1 s/,
    );
    await closed;
  },
);

test("a name that resolves to a link-local address is refused", () => {
  const callback = vi.fn();
  const addresses = ["192.0.2.1", "169.254.0.1"].map((address) => ({ address, family: 4 }));
  guardLookup((_name, _options, done) => done(null, addresses))("a.test", { all: true }, callback);
  expect(String(callback.mock.calls[0]?.[0])).toMatch(/link-local/);
});

describe.runIf(hasMailServer)("mail", () => {
  const directory = mkdtempSync(join(tmpdir(), "shoal-mail-"));
  const files = [join(directory, "cert.pem"), join(directory, "key.pem")] as const;
  const environment = { SSL_CERT_FILE: files[0], SSL_CERT_DIR: directory };
  const spec = { format: "mail", title: "Köln", from: "swarm@a.test", to: ["ops@b.test"] } as const;
  const login = "ops:p%40ss%2Fword@";
  const listen = async (mode: "plain" | "starttls" | "tls") => {
    const server = await listenForMail("127.0.0.1", mode, files);
    onTestFinished(server.close);
    return server;
  };
  beforeAll(() => {
    const flags =
      "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail -addext subjectAltName=IP:127.0.0.1";
    expect(
      spawnSync("openssl", [...flags.split(" "), "-out", files[0], "-keyout", files[1]]).status,
    ).toBe(0);
  });
  afterAll(() => rmSync(directory, { recursive: true }));

  test.for([
    ["starttls", "smtp"],
    ["tls", "smtps"],
  ] as const)("a server with %s receives it, if it is trusted", async ([mode, scheme]) => {
    const { address, mails } = await listen(mode);
    const url = `${scheme}://${login}${address}`;
    await send(url, spec, { environment });
    await vi.waitFor(() => expect(mails).toHaveLength(1), 10_000);
    expect(mails[0]).toMatchObject({
      from: "swarm@a.test",
      to: ["ops@b.test"],
      headers: {
        subject: "[Köln] CRITICAL: Service web is in a crash loop",
        "message-id": "<message1@a.test>",
      },
      text: expect.stringContaining("Cause: task: non-zero exit (1)"),
      isEncrypted: true,
    });
    await expect(send(url, spec)).rejects.toThrow(/self.signed certificate/);
    await expect(send(`${scheme}://ops:wrong@${address}`, spec, { environment })).rejects.toThrow(
      /refused the user name or password/,
    );
  });

  test("a password is sent in plain text only on request, and refused recipients are reported", async () => {
    const { address, mails } = await listen("plain");
    await expect(send(`smtp://${login}${address}`, spec)).rejects.toThrow(/add \?tls=off/);
    await send(`smtp://${login}${address}?tls=off`, spec);
    await vi.waitFor(() => expect(mails).toMatchObject([{ isEncrypted: false }]), 10_000);
    const url = `smtp://${address}`;
    await expect(send(url, { ...spec, to: ["gone@b.test"] })).rejects.toThrow(
      /recipients with the code 550/,
    );
    const message = { ...aMessage([]), kind: "test" } as const;
    await expect(
      send(url, { ...spec, to: ["ops@b.test", "gone@b.test"] }, { message }),
    ).rejects.toThrow(/gone@b.test/);
  });
});
