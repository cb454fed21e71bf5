/** Runs Debian's Glewlwyd, an OpenID Connect provider in C, with its database in a temporary directory. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../../../cluster-tests/lib/command.ts";
import { findFreePort } from "../../../io/testing/free-port.ts";
import {
  accounts,
  client,
  createSigningKey,
  hasLeft,
  type ProviderOptions,
  password,
  scopes,
  type TestProvider,
} from "./provider.ts";
import { createFetch, createServerCertificate, type Fetch, withCookieJar } from "./test-ca.ts";

/** `script/setup clients` unpacks the server here, and installs its pages in /usr/share. */
const unpacked = join(import.meta.dirname, "../../../../node_modules/.cache/glewlwyd/usr");
const program = join(unpacked, "bin/glewlwyd");
const shared = "/usr/share/glewlwyd";
const sessionCookie = "GLEWLWYD2_SESSION_ID";
const startMsMax = 30_000;

export const hasGlewlwyd: boolean = existsSync(program) && existsSync(shared);

export async function startGlewlwyd(options: ProviderOptions): Promise<TestProvider> {
  const { address = "127.0.0.1", redirectUris } = options;
  const folder = await mkdtemp(join(tmpdir(), "shoal-glewlwyd-"));
  const origin = `https://${address}:${await findFreePort(address)}`;
  const url = `${origin}/api/oidc`;
  const { caPem, key, cert } = createServerCertificate(address);
  await writeFile(join(folder, "key.pem"), key);
  await writeFile(join(folder, "cert.pem"), cert);
  await writeFiles(folder, new URL(origin));

  const child = spawn(program, ["--config-file=glewlwyd.conf"], { cwd: folder, stdio: "pipe" });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk) => {
      output += String(chunk);
    });
  }
  const stop = async () => {
    if (child.kill("SIGKILL")) await once(child, "exit");
    await rm(folder, { recursive: true, force: true });
  };
  const fetch = createFetch(caPem);
  try {
    const admin = await until("Glewlwyd to answer", () => openSession(fetch, origin), startMsMax);
    await addAccounts(admin, redirectUris);
    await admin("POST", "mod/plugin/", describePlugin(url));
    // Each account has consented to the scopes before.
    for (const username of Object.keys(accounts)) {
      const session = await openSession(fetch, origin, { username, password });
      await session("PUT", `auth/grant/${client.id}`, { scope: scopes.join(" ") });
    }
  } catch (cause) {
    await stop();
    throw new Error(`Glewlwyd did not start. Its output is:\n${output}`, { cause });
  }
  return {
    url,
    caPem,
    stop,
    async rotateKey() {
      const admin = await openSession(fetch, origin);
      await admin("PUT", "mod/plugin/oidc", describePlugin(url));
      await admin("PUT", "mod/plugin/oidc/reset");
    },
    async signIn(browser, account) {
      await browser.type("#username", account);
      await browser.type("#password", password);
      await browser.pressEnter();
      await browser.click("Continue");
      await browser.until(hasLeft(url));
      await browser.deleteCookie(sessionCookie, url);
    },
  };
}

async function writeFiles(folder: string, { origin, hostname, port }: URL): Promise<void> {
  const schema = join(unpacked, "share/dbconfig-common/data/glewlwyd/install/sqlite3");
  const input = `PRAGMA synchronous = OFF;\n${await readFile(schema, "utf8")}`;
  execFileSync("sqlite3", [join(folder, "glewlwyd.db")], { input });
  // The server follows no link out of its directory, and Debian's config.json links to a directory.
  const filter = (path: string) => !path.endsWith("/config.json");
  const webapp = join(folder, "webapp");
  await cp(join(shared, "webapp"), webapp, { recursive: true, dereference: true, filter });
  await cp(join(shared, "templates/config.json"), join(webapp, "config.json"));
  const modules = join(unpacked, "lib/glewlwyd");
  const types = {
    html: "text/html",
    css: "text/css",
    js: "text/javascript",
    json: "application/json",
  };
  const mimeTypes = Object.entries(types).map(
    ([extension, type]) => `{ extension = ".${extension}"; mime_type = "${type}" }`,
  );
  const configuration = `port = ${port}
bind_address = "${hostname}"
external_url = "${origin}"
login_url = "login.html"
api_prefix = "api"
static_files_path = "${webapp}/"
static_files_mime_types = (${mimeTypes.join(", ")})
log_mode = "console"
log_level = "INFO"
cookie_secure = 1
session_key = "${sessionCookie}"
admin_scope = "g_admin"
profile_scope = "g_profile"
user_module_path = "${modules}/user"
client_module_path = "${modules}/client"
user_auth_scheme_module_path = "${modules}/scheme"
plugin_module_path = "${modules}/plugin"
use_secure_connection = true
secure_connection_key_file = "key.pem"
secure_connection_pem_file = "cert.pem"
hash_algorithm = "SHA512"
database = { type = "sqlite3"; path = "glewlwyd.db" }
`;
  await writeFile(join(folder, "glewlwyd.conf"), configuration);
}

type Session = (method: string, path: string, body?: object) => Promise<void>;

/** Returns a client of the API. The default account is the administrator of a new database. */
async function openSession(
  fetch: Fetch,
  origin: string,
  account = { username: "admin", password: "password" },
): Promise<Session> {
  const send = withCookieJar(fetch);
  const session: Session = async (method, path, body) => {
    const headers = { "content-type": "application/json" };
    const request = { method, headers, body: JSON.stringify(body) };
    const response = await send(`${origin}/api/${path}`, request);
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} answered ${response.status}: ${text}`);
  };
  await session("POST", "auth/", account);
  return session;
}

async function addAccounts(admin: Session, redirectUris: readonly string[]): Promise<void> {
  const property = (multiple: boolean) => ({ multiple, read: true, write: true });
  await admin("PUT", "mod/user/database", {
    module: "database",
    display_name: "Database",
    order_rank: 0,
    parameters: {
      "use-glewlwyd-connection": true,
      "data-format": { groups: property(true), email_verified: property(false) },
    },
  });
  await admin("PUT", "mod/user/database/reset");
  for (const name of scopes.filter((scope) => scope !== "openid")) {
    const scope = { name, display_name: name, description: name, password_required: true };
    await admin("POST", "scope/", { ...scope, password_max_age: 0, scheme: {} });
  }
  for (const [username, { email, email_verified, groups }] of Object.entries(accounts)) {
    const user = { username, name: username, password, scope: scopes, enabled: true };
    await admin("POST", "user/", { ...user, email, email_verified: `${email_verified}`, groups });
  }
  await admin("POST", "client/", {
    client_id: client.id,
    name: "Shoal",
    confidential: true,
    client_secret: client.secret,
    redirect_uri: redirectUris,
    authorization_type: ["code"],
    token_endpoint_auth_method: ["client_secret_basic", "client_secret_post"],
    scope: [],
    enabled: true,
  });
}

/** Returns the settings of the OpenID Connect plugin, with a new key. */
function describePlugin(issuer: string): object {
  const claim = (name: string, type: string, scope: string) => ({
    name,
    "user-property": name,
    type,
    "boolean-value-true": "true",
    "boolean-value-false": "false",
    mandatory: false,
    "on-demand": false,
    scope: [scope],
  });
  const parameters = {
    iss: issuer,
    "jwks-private": JSON.stringify({ keys: [createSigningKey()] }),
    "jwks-show": true,
    "access-token-duration": 3600,
    "refresh-token-duration": 3600,
    "code-duration": 600,
    "refresh-token-rolling": false,
    "allow-non-oidc": false,
    "auth-type-code-enabled": true,
    "auth-type-token-enabled": false,
    "auth-type-id-token-enabled": true,
    "auth-type-none-enabled": false,
    "auth-type-password-enabled": false,
    "auth-type-client-enabled": false,
    "auth-type-refresh-enabled": false,
    "secret-type": "public",
    "allowed-scope": scopes,
    "pkce-allowed": true,
    "pkce-required": true,
    "email-claim": "on-demand",
    "email-claim-scope": ["email"],
    claims: [claim("email_verified", "boolean", "email"), claim("groups", "string", "groups")],
  };
  return { module: "oidc", name: "oidc", display_name: "OpenID Connect", parameters };
}
