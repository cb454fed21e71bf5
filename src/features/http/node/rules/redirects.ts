/** Redirects to HTTPS and to another host name. The script redirects paths. */
import type { ProxySettings } from "../../../../wire/http.ts";
import { field, has, is, routeLacks, set, siteHas, when } from "../syntax.ts";

export function chooseRedirect(): string[] {
  const isOpen = `!${has("answer")}`;
  return [
    set("answer", "str(redirect)", is("kind", "redirect")),
    // A client can reuse a connection whose certificate also has the name of a TCP route.
    set("answer", "str(misdirected)", is("kind", "tcp passthrough"), isOpen),
    set("answer", "str(upgrade)", is("answer", "misdirected"), is("scheme", "http")),
    set(
      "answer",
      "str(upgrade)",
      is("scheme", "http"),
      isOpen,
      siteHas("https"),
      routeLacks("plain"),
      `!${has("challenge")}`,
    ),
  ];
}

export function redirect({ httpPort, httpsPort }: ProxySettings): string[] {
  const ports = { http: { own: httpPort, usual: 80 }, https: { own: httpsPort, usual: 443 } };
  const hasPort = (name: string, port: number) => `{ var(txn.${name}) -m int ${port} }`;
  const location = "http-request redirect code 308 location %[var(txn.to)]://%[var(txn.target)]";
  return [
    set("to", "str(https)", is("answer", "upgrade")),
    set("to", `${field("stable")},field(1,:)`, is("answer", "redirect")),
    set("target", "var(txn.host)", has("to")),
    set("target", `${field("stable")},field(3,/),field(1,:)`, is("answer", "redirect")),
    set("toport", "var(txn.port)", has("to")),
    ...(["http", "https"] as const).flatMap((to) => {
      const from = to === "http" ? "https" : "http";
      const changes = [is("to", to), is("scheme", from)];
      // A visitor who reaches another listening port by the usual one is behind a router that forwards both.
      const isForwarded = ports[from].own !== ports[from].usual;
      return [
        set("toport", `int(${ports[to].own})`, ...changes),
        ...(isForwarded
          ? [
              set(
                "toport",
                `int(${ports[to].usual})`,
                ...changes,
                hasPort("port", ports[from].usual),
              ),
            ]
          : []),
        when(`${location}%[var(txn.uri)]`, is("to", to), hasPort("toport", ports[to].usual)),
      ];
    }),
    when(`${location}:%[var(txn.toport)]%[var(txn.uri)]`, has("to")),
  ];
}
