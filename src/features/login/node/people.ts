/** The logins of people, by the authorization code flow under the dashboard's host name. */
import { command, say } from "../../../lib/advice.ts";
import { after } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { View } from "../../../store/types.ts";
import { dashboardNameAdvice, listSiteIssuers } from "../../http/control/login-issuers.ts";
import { type CodeFlow, toProvider } from "../backend/providers.ts";
import { readClientSecret } from "../control/issuers.ts";
import { recordLogin } from "../control/logins.ts";
import { type Match, matchUsers } from "../control/matching.ts";
import { findLoginOrigin } from "../control/origins.ts";
import type { Issuer } from "../model/issuer.ts";
import { flowLifetimeMs, personLifetimeMs } from "../model/login.ts";
import { getConfirmationCode, loginPaths } from "../model/protocol.ts";
import { toLoginId } from "./context.ts";
import { type Purpose, readPurpose, writePurpose } from "./purpose.ts";
import { derive, open, seal } from "./sealed.ts";
import { describeSite, requireSite, returnToSite } from "./sites.ts";
import type { Step } from "./step.ts";

/** Returns a single-use link to the dashboard for a session that lasts as long as this login. */
export type CreateLink = (loginId: string) => Promise<string>;

type UserPurpose = Exclude<Purpose, { kind: "site" }>;
interface Choice {
  readonly purpose: UserPurpose;
  readonly match: Match;
}

export function listPeopleIssuers(view: View): readonly Issuer[] {
  return [...view.table("issuers").all()]
    .filter(({ spec }) => spec.client !== null)
    .sort((a, b) => a.spec.name.localeCompare(b.spec.name));
}

/** Sends the browser to the provider, or lets the person choose one. */
export async function startLogin(step: Step): Promise<void> {
  const { context, browser } = step;
  const view = context.localView();
  const purpose = readPurpose(browser.query);
  describePurpose(step, view, purpose);
  const wanted = browser.query.get("issuer");
  const issuers = (
    purpose.kind === "site"
      ? listSiteIssuers(view, requireSite(view, purpose).rules)
      : listPeopleIssuers(view)
  ).filter(({ spec }) => wanted === null || spec.name === wanted);
  const [issuer] = issuers;
  if (issuer?.spec.client == null) {
    throw failure(
      "not-found",
      say`the swarm has no issuer for this login; an admin can add one with ${command("issuer add", null, { rest: [{ placeholder: "NAME" }, { placeholder: "URL" }, "--client-id", { placeholder: "ID" }, "--secret", { placeholder: "SECRET" }] })}`,
    );
  }
  if (issuers.length > 1) {
    const links = issuers.map(({ spec: { name } }) => ({
      text: `Sign in with ${name}`,
      href: toStartUrl(purpose, name),
    }));
    return browser.show({
      title: "Sign in",
      paragraphs: ["Choose where you have an account."],
      links,
    });
  }
  const now = context.clock.now();
  const state = seal(issuer, "state", browser.remember(), purpose, now, flowLifetimeMs);
  const [provider, flow] = [toProvider(view, issuer.spec), toCodeFlow(view, issuer, state)];
  const providers = await context.providers();
  const options = { scopes: issuer.spec.client.scopes, asksAgain: browser.query.has("again") };
  browser.redirect(await providers.createAuthorizationUrl(provider, flow, options));
}

/** Handles the provider's redirect. */
export async function finishLogin(step: Step, createLink: CreateLink): Promise<void> {
  const { context, attempts, attempt, browser } = step;
  const { clock, localView, view } = context;
  const state = browser.query.get("state") ?? "";
  const { issuer, value: purpose } = open<Purpose>(
    localView(),
    "state",
    browser.id,
    state,
    clock.now(),
  );
  describePurpose(step, localView(), purpose);
  step.otherAccountUrl = `${toStartUrl(purpose, issuer.spec.name)}&again`;
  attempts.requireAllowance(attempt);
  // The provider accepts its code only once, so it is not spent while the swarm has no leader.
  const rows = await view();
  const provider = toProvider(rows, issuer.spec);
  const flow = {
    ...toCodeFlow(rows, issuer, state),
    clientSecret: readClientSecret(rows, issuer.spec),
    query: browser.query.toString(),
  };
  const claims = await (await context.providers()).redeemCode(provider, flow, clock.now());
  if (purpose.kind === "site") return returnToSite(step, issuer, purpose, claims);
  const userName = purpose.kind === "cli" ? purpose.userName : null;
  const matches = matchUsers(localView(), [issuer], claims, userName);
  const choices = matches.map((match) => ({
    text: `${purpose.kind === "cli" ? "Confirm, and log in" : "Continue"} as ${match.userName}`,
    value: seal(issuer, "choice", browser.id, { purpose, match }, clock.now(), flowLifetimeMs),
  }));
  const form = { action: loginPaths.confirm, buttons: choices };
  const signedIn = `You have signed in as ${matches[0].identity.name}.`;
  if (purpose.kind === "cli") {
    const warning =
      "Confirm only if you have just run `shoal login` yourself, and your terminal shows this code. Whoever ran that command gets your rights.";
    const code = getConfirmationCode(purpose.keyId);
    return browser.show({
      title: "Confirm the login",
      code,
      paragraphs: [signedIn, warning],
      form,
    });
  }
  const [only, second] = choices;
  if (only && !second) return await confirmLogin(step, only.value, createLink);
  browser.show({ title: "Choose a user", paragraphs: [signedIn], form });
}

/** Gives the rights of the user that the person has chosen to the dashboard or to the CLI's key. */
export async function confirmLogin(
  step: Step,
  sealed: string,
  createLink: CreateLink,
): Promise<void> {
  const { context, attempts, attempt, browser } = step;
  const { clock, localView, change } = context;
  const opened = open<Choice>(localView(), "choice", browser.id, sealed, clock.now());
  const { purpose, match } = opened.value;
  const { userName, ...granted } = match;
  describePurpose(step, localView(), purpose);
  attempt.identity = match.identity;
  const keyId = purpose.kind === "cli" ? purpose.keyId : null;
  const id = keyId === null ? toLoginId("choice", opened.id) : toLoginId("key", keyId);
  const once = { id, noun: "link", validUntil: opened.validUntil };
  const expiresAt = after(clock.now(), personLifetimeMs);
  const admission = { ...granted, expiresAt, keyId, certificate: null };
  await change("login", (rows) => {
    const recorded = rows.table("logins").get(id)?.admission;
    // A second click confirms the same thing again.
    const isRepeated =
      keyId !== null &&
      recorded?.userId === match.userId &&
      recorded.identity.subject === match.identity.subject;
    return { group: isRepeated ? [] : recordLogin(rows, once, match.identity, admission) };
  });
  if (purpose.kind === "cli") {
    const paragraphs = [`Your terminal now logs in as ${userName}. You can close this page.`];
    return browser.show({ title: "Confirmed", paragraphs });
  }
  const link = await createLink(id);
  attempts.succeed(attempt, userName);
  browser.redirect(`${link}${purpose.view}`);
}

function describePurpose(step: Step, view: View, purpose: Purpose): void {
  step.retryUrl = toStartUrl(purpose);
  if (purpose.kind === "site") step.attempt.target = describeSite(view, purpose);
  if (purpose.kind === "cli") step.attempt.target = { kind: "user", name: purpose.userName ?? "" };
}

function toStartUrl(purpose: Purpose, issuer?: string): string {
  const query = new URLSearchParams({ ...writePurpose(purpose), ...(issuer && { issuer }) });
  return `${loginPaths.start}?${query}`;
}

/** The nonce and the PKCE verifier are derived from the state, so no manager has to remember them. */
function toCodeFlow(view: View, issuer: Issuer, state: string): CodeFlow {
  const origin = findLoginOrigin(view);
  if (origin === null) throw failure("failed-precondition", dashboardNameAdvice);
  return {
    clientId: issuer.spec.client?.id ?? "",
    redirectUri: `${origin}${loginPaths.callback}`,
    state,
    nonce: derive(issuer, "nonce", state).toString("base64url"),
    codeVerifier: derive(issuer, "verifier", state).toString("base64url"),
  };
}
