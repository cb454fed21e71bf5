/**
 * Answers the HTTP challenges of ACME. The answer is the token and the account's thumbprint, so any
 * proxy can give it. A task that orders its own certificate for the name may answer first, unless Shoal
 * has an order.
 */
import { challengePathPrefix } from "../../model/proxy.ts";
import { has, is, routeLacks, set, siteHas, when } from "../syntax.ts";

const ownAnswer =
  'return status 200 content-type text/plain lf-string "%[var(txn.challenge)].%[str(thumbprint),map_str(flags.map)]"';

/** A request that still has `txn.challenge` after these rules is passed on without a redirect. */
export function answerChallenge(): string[] {
  const isOpen = (["allow", "auth", "wake"] as const).map(routeLacks);
  return [
    set(
      "challenge",
      "path,word(-1,/)",
      `{ path_beg ${challengePathPrefix} }`,
      `{ path_reg '^${challengePathPrefix}[A-Za-z0-9_-]{1,128}$' }`,
      siteHas("acme"),
      "{ str(thumbprint),map_str(flags.map) -m found }",
    ),
    set(
      "offered",
      "bool(1)",
      has("challenge"),
      siteHas("shares"),
      is("kind", "service"),
      ...isOpen,
    ),
    when(`http-request ${ownAnswer}`, has("challenge"), `!${has("offered")}`),
  ];
}

/** The proxy may not have learned of Shoal's newest order yet. */
export function answerChallengeForTask(): string[] {
  const isAnswered = "{ status 200 } { res.body,field(1,.),strcmp(txn.challenge) eq 0 }";
  return [
    when("http-response wait-for-body time 1s at-least 256", has("challenge")),
    when("http-response unset-var(txn.challenge)", has("challenge"), isAnswered),
    when(`http-response ${ownAnswer}`, has("challenge")),
  ];
}
