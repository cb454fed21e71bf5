/** Issues the certificate of `shoal login`, for a pipeline's token or for a key that a person has confirmed. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import { after, type InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { requireSigningTime } from "../../../model/clock-doubt.ts";
import type { View } from "../../../store/types.ts";
import { validateHost } from "../../access/backend/users.ts";
import { requireUserAuthority } from "../../access/control/user-authority.ts";
import { listTrustedAuthorities } from "../../access/model/user.ts";
import { issueClientCertificate, readKeyId } from "../../access/node/adapters/user-certificates.ts";
import { toProvider } from "../backend/providers.ts";
import { attachCertificate, findCollectable, recordLogin } from "../control/logins.ts";
import { describeIdentity, matchUsers } from "../control/matching.ts";
import { writeIdentity } from "../model/identity.ts";
import type { Issuer } from "../model/issuer.ts";
import { getAudience, pipelineLifetimeMs, tokenBytesMax } from "../model/login.ts";
import type { CertificateJson, CertificateRequestJson } from "../model/protocol.ts";
import { LoginRefusal } from "../model/refusal.ts";
import type { Attempt, Attempts } from "./attempts.ts";
import { type LoginContext, toLoginId } from "./context.ts";

/** Returns null while no person has confirmed the key. */
export async function requestCertificate(
  context: LoginContext,
  attempts: Attempts,
  attempt: Attempt,
  { CSR: csrPem, Host: host, Token: token, User: userName }: CertificateRequestJson,
): Promise<CertificateJson | null> {
  const { clock, view, change, listener } = context;
  validateHost(host);
  const keyId = await readKeyId(csrPem);
  const id =
    token === undefined
      ? toLoginId("key", keyId)
      : await admitToken(context, attempt, token, keyId, userName ?? null);
  if (token === undefined && context.localView().table("logins").get(id) === undefined) return null;
  const rows = await view();
  const found = findCollectable(rows, id, keyId, clock.now());
  if (found === null) throw new LoginRefusal("unexpired login", "it has ended; log in again");
  const { admission, user } = found;
  attempt.target = { kind: "user", name: user.spec.name };
  attempt.identity = admission.identity;
  const authority = requireUserAuthority(rows);
  const now = requireSigningTime(clock);
  const {
    certificatePem,
    keyPem: _none,
    ...certificate
  } = await issueClientCertificate(
    authority.next ?? authority,
    user.spec.name,
    csrPem,
    now,
    admission.expiresAt - now,
  );
  await change(user.spec.name, (current) => ({
    group: attachCertificate(current, id, certificate, host),
  }));
  // Wait until the server certificate contains the host.
  await listener.requireAddress();
  attempts.succeed(attempt, user.spec.name, certificate.serial);
  return {
    User: user.spec.name,
    Identity: writeIdentity(admission.identity),
    Certificate: certificatePem,
    Authorities: listTrustedAuthorities(authority).map((trusted) => trusted.certificatePem),
    ExpiresAt: new Date(admission.expiresAt).toISOString(),
  };
}

/** Returns the ID of the token's login. Nothing is written before its signature and a rule hold. */
async function admitToken(
  { clock, localView, view, change, providers }: LoginContext,
  attempt: Attempt,
  token: string,
  keyId: string,
  userName: string | null,
): Promise<string> {
  const url = readIssuerUrl(token);
  const local = localView();
  const [{ spec }] = requireIssuers(local, url);
  const [provider, audience] = [toProvider(local, spec), getAudience(requireCluster(local).id)];
  const claims = await (await providers()).verifyToken(provider, token, audience, clock.now());
  // The signature is left out, because a token can have several valid ones.
  const tokenId = typeof claims["jti"] === "string" ? claims["jti"] : token.split(".")[1];
  const validUntil = (Number(claims["exp"]) * 1000) as InstantMs;
  const once = { id: toLoginId("token", url, tokenId ?? ""), noun: "token", validUntil };
  if (findCollectable(await view(), once.id, keyId, clock.now()) !== null) return once.id;
  await change("login", (rows) => {
    const issuers = requireIssuers(rows, url);
    attempt.identity = describeIdentity(issuers[0], claims);
    const [{ userName: name, ...match }, ...others] = matchUsers(rows, issuers, claims, userName);
    if (others.length > 0) {
      const names = [name, ...others.map((other) => other.userName)].join(", ");
      throw failure("invalid", `the token may log in as ${names}; choose one with --user`);
    }
    const expiresAt = after(clock.now(), pipelineLifetimeMs);
    const admission = { ...match, expiresAt, keyId, certificate: null };
    return { group: recordLogin(rows, once, match.identity, admission) };
  });
  return once.id;
}

/** Reads the claim `iss` without verifying it, to find the keys. */
function readIssuerUrl(token: string): string {
  if (token.length > tokenBytesMax) {
    const reason = `the token exceeds ${tokenBytesMax} bytes`;
    throw new LoginRefusal(`token of at most ${tokenBytesMax} bytes`, reason);
  }
  try {
    const { iss } = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
    if (typeof iss !== "string") throw new Error("no issuer");
    return iss;
  } catch {
    const reason = "the token is not an ID token, which is a JWT with the claim iss";
    throw new LoginRefusal("well-formed token", reason);
  }
}

function requireIssuers(view: View, url: string): readonly [Issuer, ...Issuer[]] {
  const [first, ...others] = [...view.table("issuers").all()].filter(
    ({ spec }) => spec.url === url && spec.client === null,
  );
  if (first !== undefined) return [first, ...others];
  const found = JSON.stringify(abbreviate(url, 200));
  throw new LoginRefusal(
    `claim iss with an issuer for pipelines (the token has ${found})`,
    `the token comes from ${found}, which is not one of the swarm's issuers for pipelines; an admin can add it with \`shoal issuer add NAME URL\``,
  );
}
