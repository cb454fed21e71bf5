/**
 * The rules that HAProxy applies to each request. They read everything about a route from maps, so
 * that a route can change without a reload. No label's text appears here, apart from subnets.
 */
import type { ProxySettings } from "../../../../wire/http.ts";
import { refuseRepeatedUploads } from "../aborted-uploads.ts";
import { answerFailures, chooseHopBackend, enterHop, leaveHop } from "../hop.ts";
import { has, set, when } from "../syntax.ts";
import { admitClient, refuseClient } from "./access.ts";
import { answerChallenge, answerChallengeForTask } from "./challenges.ts";
import { describeClient, identifyClient, listTrustRules } from "./client.ts";
import { countResponses, trackRequest } from "./counting.ts";
import { chooseLoginBackend, describeVisitor } from "./login.ts";
import { chooseRedirect, redirect } from "./redirects.ts";
import { answerHealthCheck, findRoute, findSite, refuseUnknownRoute } from "./route.ts";
import {
  answerByScript,
  editRequest,
  editResponse,
  sendHsts,
  showUnavailablePage,
} from "./site.ts";
import { answerAsleep, answerStarting, findIgnoredRequest } from "./sleep.ts";
import { chooseTasks, detectGrpc, setStickyCookie } from "./tasks.ts";

/** `userLists` has the name of each service's list of users, by the service's ID. */
export function buildRules(
  settings: ProxySettings,
  userLists: ReadonlyMap<string, string>,
): string[] {
  return [
    ...listTrustRules(settings),
    ...relayToSuccessor(),
    ...identifyClient(settings),
    ...answerHealthCheck(),
    ...findSite(),
    ...findRoute(),
    ...answerChallenge(),
    ...refuseUnknownRoute(),
    // These set `txn.answer` if the proxy must answer the request itself.
    ...admitClient(userLists, chooseRedirect()),
    ...chooseTasks(),
    trackRequest(),
    ...redirect(settings),
    ...answerByScript(),
    ...refuseClient(),
    ...refuseRepeatedUploads(),
    ...findIgnoredRequest(),
    ...describeClient(),
    ...describeVisitor(),
    ...editRequest(),
    detectGrpc(),
    enterHop(),
    ...leaveHop(),
    ...answerChallengeForTask(),
    ...editResponse(),
    ...setStickyCookie(),
    answerAsleep(),
    ...countResponses(),
    sendHsts(),
    ...showUnavailablePage(),
    answerStarting(),
    ...answerFailures(),
    when("use_backend %[var(txn.successor)]", has("successor")),
    ...chooseLoginBackend(),
    ...chooseHopBackend(),
  ];
}

/**
 * A process that a reload has replaced cannot learn of new tasks, so it passes the last request of
 * each connection on to its successor. Each listener is named after its scheme.
 */
function relayToSuccessor(): string[] {
  return [
    set("successor", "so_name,concat(-successor)", "{ stopping }"),
    when("http-request set-log-level silent", has("successor")),
    when("http-request allow", has("successor")),
  ];
}
