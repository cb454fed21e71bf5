/** A stand-in for the service from which the jobs of GitHub Actions get their ID tokens. */
import { createHmac, createPrivateKey, createPublicKey, randomUUID, sign } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { createSigningKey } from "./provider.ts";
import { type HttpsServer, serveHttps } from "./test-ca.ts";

/** A claim or a header whose value is undefined is left out. */
export type Fields = Readonly<Record<string, unknown>>;

const lifetimeSeconds = 300;
const sha = "5b1e6c0d9a7f4e3b2c8d1a0f9e8d7c6b5a4f3e2d";
const workflow = "acme/shop/.github/workflows/deploy.yml@refs/heads/main";

/** The claims of a job after a push to the main branch. GitHub sends all of them as strings. */
export const jobClaims: Readonly<Record<string, string>> = {
  sub: "repo:acme/shop:ref:refs/heads/main",
  repository: "acme/shop",
  repository_id: "42",
  repository_owner: "acme",
  repository_owner_id: "7",
  repository_visibility: "private",
  ref: "refs/heads/main",
  ref_type: "branch",
  ref_protected: "true",
  sha,
  head_ref: "",
  base_ref: "",
  event_name: "push",
  actor: "ann",
  actor_id: "1001",
  run_id: "9001",
  run_number: "12",
  run_attempt: "1",
  runner_environment: "github-hosted",
  workflow: "Deploy",
  workflow_ref: workflow,
  workflow_sha: sha,
  job_workflow_ref: workflow,
  job_workflow_sha: sha,
};

const claimsSupported =
  `sub aud exp iat iss jti nbf ref sha repository repository_id repository_owner
  repository_owner_id enterprise enterprise_id run_id run_number run_attempt actor actor_id workflow
  workflow_ref workflow_sha head_ref base_ref event_name ref_type ref_protected environment
  environment_node_id job_workflow_ref job_workflow_sha repository_visibility runner_environment
  issuer_scope`.split(/\s+/);

/** `url` is the issuer. */
export interface GitHubTokens extends HttpsServer {
  /** The audiences for which jobs have requested a token, in order. */
  readonly audiences: readonly string[];
  /** Signs with a new key from now on, and no longer publishes the old one. */
  rotateKey(): Promise<void>;
  /** Returns the variables of a job whose tokens have these claims in place of `jobClaims`. */
  createJob(claims?: Fields): Record<string, string>;
  /**
   * Returns a valid token of a job, with these claims and headers in place of the usual ones. With
   * `alg` none it has no signature, and with HS256 the public key is the secret.
   */
  sign(claims: Fields, header?: Fields): string;
}

export function startGitHubTokens(address = "127.0.0.1"): Promise<GitHubTokens> {
  return startTokens(address, jobClaims, claimsSupported);
}

/** GitLab announces none of the claims of its jobs, and passes a job its token in a variable. */
export function startGitLabTokens(address = "127.0.0.1"): Promise<GitHubTokens> {
  const sub = "project_path:acme/site:ref_type:branch:ref:main";
  return startTokens(address, { sub }, ["iss", "sub", "aud", "exp", "iat"]);
}

async function startTokens(
  address: string,
  usualClaims: Fields,
  announced: readonly string[],
): Promise<GitHubTokens> {
  let key = createSigningKey();
  const jobs = new Map<string, Fields>();
  const audiences: string[] = [];

  const signToken = (claims: Fields, header: Fields = {}): string => {
    const iat = Math.floor(Date.now() / 1000);
    const times = { iat, nbf: iat - lifetimeSeconds, exp: iat + lifetimeSeconds };
    const signed = [
      { typ: "JWT", alg: "RS256", kid: key.kid, ...header },
      { ...usualClaims, iss: server.url, jti: randomUUID(), ...times, ...claims },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    const privateKey = createPrivateKey({ key, format: "jwk" });
    if (header["alg"] === "none") return `${signed}.`;
    if (header["alg"] === "HS256") {
      const secret = createPublicKey(privateKey).export({ type: "spki", format: "pem" });
      return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
    }
    return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
  };

  const answer = ({ url = "", headers }: IncomingMessage): [status: number, body: object] => {
    const { pathname, searchParams } = new URL(url, server.url);
    if (pathname === "/.well-known/openid-configuration")
      return [200, describe(server.url, announced)];
    if (pathname === "/.well-known/jwks") {
      const { kty, alg, use, kid, n, e } = key;
      return [200, { keys: [{ kty, alg, use, kid, n, e }] }];
    }
    if (pathname !== "/idtoken" || searchParams.get("api-version") !== "2.0") {
      return [404, { message: "Not found" }];
    }
    const claims = jobs.get(/^bearer (.+)$/i.exec(headers.authorization ?? "")?.[1] ?? "");
    if (claims === undefined) return [401, { message: "The request token is not valid" }];
    const aud = searchParams.get("audience") ?? "https://github.com/acme";
    audiences.push(aud);
    return [200, { value: signToken({ aud, ...claims }) }];
  };

  const server = await serveHttps(address, (request, response) => {
    const [status, body] = answer(request);
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  });
  return {
    ...server,
    audiences,
    sign: signToken,
    async rotateKey() {
      key = createSigningKey();
    },
    createJob(claims = {}) {
      const token = randomUUID();
      jobs.set(token, claims);
      return {
        ACTIONS_ID_TOKEN_REQUEST_URL: `${server.url}/idtoken?api-version=2.0`,
        ACTIONS_ID_TOKEN_REQUEST_TOKEN: token,
      };
    },
  };
}

/** Like GitHub's, this document names no authorization endpoint and no token endpoint. */
function describe(issuer: string, announced: readonly string[]): object {
  return {
    issuer,
    jwks_uri: `${issuer}/.well-known/jwks`,
    subject_types_supported: ["public", "pairwise"],
    response_types_supported: ["id_token"],
    claims_supported: announced,
    id_token_signing_alg_values_supported: ["RS256"],
    scopes_supported: ["openid"],
  };
}
