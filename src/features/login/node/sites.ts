/**
 * The logins of visitors to protected sites. The visitor signs in under the dashboard's host name, and
 * returns with a single-use code, for which the site's own host sets the cookie.
 */
import { failure } from "../../../lib/errors.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { dashboardNameAdvice, findSiteLogin } from "../../http/control/login-issuers.ts";
import { deriveCookieKey, signSiteCookie } from "../../http/node/login-cookie.ts";
import { recordLogin } from "../control/logins.ts";
import { matchSite } from "../control/matching.ts";
import { findLoginOrigin, findProtectedSite, type ProtectedSite } from "../control/origins.ts";
import type { Identity } from "../model/identity.ts";
import type { Issuer } from "../model/issuer.ts";
import { clockToleranceMs, personLifetimeMs } from "../model/login.ts";
import { loginPaths } from "../model/protocol.ts";
import { LoginRefusal } from "../model/refusal.ts";
import { type Claims, formatRule, getVerifiedEmail } from "../model/rule.ts";
import { siteLoginPath } from "../model/site-login.ts";
import type { Attempt } from "./attempts.ts";
import { toLoginId } from "./context.ts";
import { type Purpose, toLocalPath, writePurpose } from "./purpose.ts";
import { open, seal } from "./sealed.ts";
import type { Step } from "./step.ts";

type SitePurpose = Extract<Purpose, { kind: "site" }>;
type Address = Pick<SitePurpose, "host" | "serviceId">;

interface Visit extends Address {
  readonly path: string;
  /** The digest of the rules that have admitted the visitor. */
  readonly rulesId: string;
  readonly identity: Identity;
  readonly email: string | null;
}

const codeLifetimeMs = 2 * clockToleranceMs;

export function requireSite(view: View, { host, serviceId }: Address): ProtectedSite {
  const site = findProtectedSite(view, host, serviceId);
  if (site !== null) return site;
  throw failure(
    "not-found",
    "this link does not belong to a site of this swarm that has a login; open the site again",
  );
}

export function describeSite(view: View, address: Address): Attempt["target"] {
  const { labels } = requireSite(view, address).service.spec;
  return { kind: "site", name: address.host, stack: getStack(labels) ?? "" };
}

/** Handles `siteLoginPath` on a site's own host. */
export async function handleSiteRequest(step: Step): Promise<void> {
  const { context, browser } = step;
  const { host, query } = browser;
  step.attempt.target = { kind: "site", name: host };
  step.retryUrl = "/";
  if (query.has("code")) return await redeemCode(step);
  const view = context.localView();
  const address = { host, serviceId: query.get("service") ?? "" };
  requireSite(view, address);
  const origin = findLoginOrigin(view);
  if (origin === null) throw failure("failed-precondition", dashboardNameAdvice);
  const path = toLocalPath(query.get("return"));
  const purpose = writePurpose({ kind: "site", ...address, path, browserId: browser.remember() });
  browser.redirect(`${origin}${loginPaths.start}?${new URLSearchParams(purpose)}`);
}

/** Sends the browser back to the site with a code, if one of the site's rules admits the claims. */
export function returnToSite(
  { context, browser }: Step,
  issuer: Issuer,
  { host, serviceId, path, browserId }: SitePurpose,
  claims: Claims,
): void {
  const site = requireSite(context.localView(), { host, serviceId });
  const identity = matchSite(issuer, site.rules, claims);
  const email = getVerifiedEmail(claims);
  const visit: Visit = { host, serviceId, path, rulesId: getRulesId(site), identity, email };
  const code = seal(issuer, "code", browserId, visit, context.clock.now(), codeLifetimeMs);
  browser.redirect(`${site.origin}${siteLoginPath}?${new URLSearchParams({ code })}`);
}

async function redeemCode(step: Step): Promise<void> {
  const { context, attempts, attempt, browser } = step;
  const { clock, localView, change } = context;
  const code = browser.query.get("code") ?? "";
  const opened = open<Visit>(localView(), "code", browser.id, code, clock.now());
  const { value: visit, validUntil } = opened;
  attempt.identity = visit.identity;
  const { site, login } = await change("login", (rows) => {
    const site = requireSite(rows, { host: browser.host, serviceId: visit.serviceId });
    const login = findSiteLogin(rows, site.rules);
    attempt.target = describeSite(rows, visit);
    step.retryUrl = `${site.origin}${visit.path}`;
    if (login === null || visit.host !== browser.host || visit.rulesId !== getRulesId(site)) {
      const reason = "the code was issued for another site, or for earlier rules; start again";
      throw new LoginRefusal("code for this site and its rules", reason);
    }
    const once = { id: toLoginId("code", opened.id), noun: "code", validUntil };
    return { site, login, group: recordLogin(rows, once, visit.identity, null) };
  });
  const key = deriveCookieKey(login);
  const value = signSiteCookie(key, visit.host, visit.email, clock.now() + personLifetimeMs);
  browser.setCookie(key.name, value, personLifetimeMs);
  attempts.succeed(attempt, null);
  browser.redirect(`${site.origin}${visit.path}`);
}

function getRulesId({ rules }: ProtectedSite): string {
  return toLoginId(...rules.map(formatRule)).slice(0, 32);
}
