/** The backend operations for issuers. */
import { randomBytes, X509Certificate } from "node:crypto";
import type { IssuerBackend } from "../../../backend/issuers.ts";
import type { SwarmAccess } from "../../../daemon/common/store-access.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { getFingerprint } from "../../access/node/adapters/fingerprint.ts";
import {
  checkNewIssuer,
  createIssuer,
  listDependents,
  removeIssuer,
  updateIssuer,
} from "../control/issuers.ts";
import { findLoginOrigin } from "../control/origins.ts";
import { type IssuerSpec, listOwnerClaims } from "../model/issuer.ts";
import { getAudience } from "../model/login.ts";
import { loginPaths } from "../model/protocol.ts";
import { type Discovery, type LoadProviders, toProvider } from "./providers.ts";

/** @limit Logins: Size of an issuer's CA certificates, in bytes. */
export const authoritiesBytesMax: number = 64 * 1024;
const claimNamesMax = 200;

export function createIssuerBackend(
  { random, view, change }: SwarmAccess,
  loadProviders: LoadProviders | undefined,
): IssuerBackend {
  const discover = async (spec: IssuerSpec): Promise<Discovery> => {
    if (loadProviders === undefined) throw failure("unavailable", "this node contacts no provider");
    const providers = await loadProviders();
    const found = await providers.discover(toProvider(await view(), spec));
    if (spec.client === null || found.hasCodeFlow) return found;
    throw failure(
      "invalid",
      `${spec.url} has no page on which people sign in; omit --client-id to use it for pipelines`,
    );
  };
  return {
    async list() {
      const rows = await view();
      const { id: swarmId, userAuthority } = requireCluster(rows);
      const origin = findLoginOrigin(rows);
      return [...rows.table("issuers").all()].map(({ id, meta, spec, claimNames = [] }) => ({
        issuer: { id, meta, spec, claimNames },
        ...listDependents(rows, spec.name),
        audience: getAudience(swarmId),
        caFingerprint: userAuthority ? getFingerprint(userAuthority.certificatePem) : null,
        redirectUri: origin && `${origin}${loginPaths.callback}`,
      }));
    },
    async create(request) {
      checkNewIssuer(await view(), request);
      const checked = withCertificatesOnly(request);
      const found = await discover(checked);
      const spec = { ...withDefaultScopes(checked, found), url: found.url };
      const ownerClaims = listOwnerClaims(spec, found.claimNames);
      const issuer = {
        id: random.id(),
        spec,
        ownerClaims,
        // Most providers announce only the standard claims.
        ...(ownerClaims.some((name) => found.claimNames.includes(name)) && {
          claimNames: found.claimNames.slice(0, claimNamesMax),
        }),
        flowKey: randomBytes(32).toString("hex"),
        siteKey: randomBytes(32).toString("hex"),
      };
      await change(spec.name, (rows) => ({ group: createIssuer(rows, issuer) }));
      return issuer.id;
    },
    async update(version, request) {
      updateIssuer(await view(), version, request);
      const checked = withCertificatesOnly(request);
      const spec = withDefaultScopes(checked, await discover(checked));
      await change(spec.name, (rows) => ({ group: updateIssuer(rows, version, spec) }));
    },
    async remove(name) {
      await change(name, (rows) => ({ group: removeIssuer(rows, name) }));
    },
  };
}

/** Some providers refuse a scope that they do not offer, and others send groups only with that scope. */
function withDefaultScopes(spec: IssuerSpec, { scopes: offered }: Discovery): IssuerSpec {
  if (spec.client === null || spec.client.scopes.length > 0) return spec;
  const scopes = ["email", "profile", "groups"].filter(
    (scope) => offered?.includes(scope) ?? scope !== "groups",
  );
  return { ...spec, client: { ...spec.client, scopes } };
}

/** Drops everything else in the file, such as a private key. */
function withCertificatesOnly(spec: IssuerSpec): IssuerSpec {
  if (spec.caPem === null) return spec;
  try {
    if (spec.caPem.length > authoritiesBytesMax) {
      throw new Error(`they exceed ${authoritiesBytesMax} bytes; give only the provider's root`);
    }
    const blocks = spec.caPem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
    if (blocks === null) throw new Error("the file has no certificate in PEM format");
    return { ...spec, caPem: blocks.map((pem) => new X509Certificate(pem).toString()).join("") };
  } catch (error) {
    const reason = errorMessage(error);
    throw failure("invalid", `reading the CA certificates of issuer ${spec.name}: ${reason}`);
  }
}
