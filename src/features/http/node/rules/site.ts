/** Applies the labels that change a site's requests and responses. */
import { runScript } from "../script.ts";
import { field, has, is, reply, routeHas, set, when } from "../syntax.ts";

/** Sends a redirect of a path, or the refusal of an authentication service. */
export function answerByScript(): string[] {
  return runScript("request", "respond", is("answer", "prepared"));
}

export function editRequest(): string[] {
  return [
    set("strip", field("strip"), has("rules"), routeHas("strip")),
    // Only the script's success removes this variable.
    set("unedited", "bool(1)", has("rules"), routeHas("request")),
    ...runScript("request", "edit_request", has("unedited")),
    reply(431, "The request's headers leave no room for those of this site.", has("unedited")),
    set("compress", "bool(1)", has("rules"), routeHas("compress"), `!${has("challenge")}`),
  ];
}

export function editResponse(): string[] {
  return runScript(
    "response",
    "edit_response",
    has("rules"),
    routeHas("response"),
    is("failure", "-- -"),
  );
}

/** This also applies to the proxy's own responses. */
export function sendHsts(): string {
  return when(
    `http-after-response set-header Strict-Transport-Security %[${field("hsts")},b64dec]`,
    is("scheme", "https"),
    has("route"),
    routeHas("hsts"),
  );
}

/** A rule of HAProxy would escape the page's line breaks. */
export function showUnavailablePage(): string[] {
  return runScript("response", "show_page", has("rules"), is("failure", "SC"), routeHas("page"));
}
