/** Signs in through a real HAProxy and a real oauth2-proxy, with the flags of the manual's example. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { createSign, generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import * as http from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, expect, test } from "vitest";
import { createEchoServer, readEcho, withRules } from "../testing/echo.ts";
import { LoopbackProxy, type Reply } from "../testing/loopback-proxy.ts";

const hasOauth2Proxy = spawnSync("oauth2-proxy", ["--version"]).status === 0;
const proxy = new LoopbackProxy();
const { privateKey, publicKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
let issuer = "";
let child: ChildProcess | undefined;

/** An OpenID Connect provider that knows one user. */
const provider = http.createServer(({ url }, response) => {
  const claims = { iss: issuer, aud: "wiki", sub: "ann", email: "ann@wiki.test", exp: 2 ** 32 };
  const signed = [{ alg: "RS256" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  const token = `${signed}.${createSign("sha256").update(signed).sign(privateKey, "base64url")}`;
  const answers: Record<string, object> = {
    "/keys": { keys: [publicKey.export({ format: "jwk" })] },
    "/token": { access_token: "a", token_type: "Bearer", expires_in: 3600, id_token: token },
  };
  const endpoints = {
    authorization_endpoint: `${issuer}/login`,
    token_endpoint: `${issuer}/token`,
  };
  const discovery = { issuer, jwks_uri: `${issuer}/keys`, ...endpoints };
  response
    .setHeader("content-type", "application/json")
    .end(JSON.stringify(answers[url ?? ""] ?? discovery));
});

afterAll(async () => {
  if (child?.exitCode === null && child.kill()) await once(child, "exit");
  provider.close();
  if (hasOauth2Proxy) await proxy.stop();
});

test.skipIf(!hasOauth2Proxy)(
  "a visitor signs in, returns to the page, and is named to the task",
  async () => {
    await once(provider.listen(0, "127.0.0.1"), "listening");
    issuer = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
    await proxy.start();
    proxy.route("sso", "wiki.test/oauth2");
    await once((await proxy.addTask("sso", "sso")).close(), "close");
    const address = `${proxy.peers.get("sso")?.address}:${proxy.services.get("sso")?.ports[0]}`;
    const example =
      /command: >-\n([^[]*)secrets:/.exec(readFileSync("docs/reference/sites.md", "utf8"))?.[1] ??
      "";
    const flags = example.split(/\s+/).filter((flag) => /^--(?!config|http-address)/.test(flag));
    child = spawn(
      "oauth2-proxy",
      [
        ...flags,
        ...[
          `--http-address=${address}`,
          "--provider=oidc",
          `--oidc-issuer-url=${issuer}`,
          "--email-domain=*",
        ],
        ...["--client-id=wiki", "--client-secret=secret", `--cookie-secret=${"c".repeat(32)}`],
      ],
      { stdio: "ignore" },
    );
    const rules = withRules({ "forward-auth": `sso:${address.split(":")[1]}/` });
    await proxy.serve("wiki", "wiki.test", { ...rules, authServiceId: "sso" }, createEchoServer());

    const jar = new Map<string, string>();
    const browse = async (path: string): Promise<Reply> => {
      const headers = {
        cookie: [...jar.values()].join("; "),
        "x-auth-request-email": "root@wiki.test",
      };
      const reply = await proxy.get(`https://wiki.test${path}`, { headers });
      for (const [cookie = ""] of reply.headers["set-cookie"]?.map((line) => line.split(";")) ??
        []) {
        jar.set(cookie.split("=")[0] ?? "", cookie);
      }
      return reply;
    };
    await expect
      .poll(async () => (await browse("/page?a=1")).status, { timeout: 30_000 })
      .toBe(302);
    const login = new URL((await browse("/page?a=1")).headers.location ?? "");
    expect(login.searchParams.get("redirect_uri")).toBe("https://wiki.test/oauth2/callback");
    const state = encodeURIComponent(login.searchParams.get("state") ?? "");
    expect((await browse(`/oauth2/callback?code=1&state=${state}`)).headers.location).toMatch(
      /\/page\?a=1$/,
    );
    expect(readEcho(await browse("/page")).headers["x-auth-request-email"]).toBe("ann@wiki.test");
    await browse("/oauth2/sign_out");
    expect((await browse("/page")).status).toBe(302);
  },
  60_000,
);
