/** Finds the visitor's address, scheme and port, and tells them to the task. */
import type { ProxySettings } from "../../../../wire/http.ts";
import { findOtherSpellings } from "../hop.ts";
import { has, is, set } from "../syntax.ts";

/** These headers describe the client, so only the proxy may set them. */
const clientHeaders = ["Forwarded", "X-Real-IP", "Proxy"];
const trustedHops = [1, 2, 3];
/** Stands for a client whose address a trusted proxy has not told. No allowed subnet should have it. */
const unknownClient = "0.0.0.0";

/** Needs the rules of `listTrustRules`. */
export function identifyClient({ trustedProxies, usesProxyProtocol }: ProxySettings): string[] {
  const direct = [set("start", "date(0,ms)"), set("client", "src"), set("scheme", "so_name")];
  if (trustedProxies.length === 0) return [...direct, ...findPort()];
  return [
    ...trustedProxies.map((subnet) => `acl relayed var(txn.client) -m ip ${subnet}`),
    ...direct,
    ...(usesProxyProtocol ? readProxyHeader() : []),
    // After a PROXY header, this is true if the address in it is that of a further trusted proxy.
    set("behind", "bool(1)", "trusted"),
    ...readForwardedHeaders(),
    ...findPort(),
  ];
}

/** Returns the rules with which a frontend on a public port reads the PROXY protocol. */
export function listTrustRules({ trustedProxies, usesProxyProtocol }: ProxySettings): string[] {
  const isExpected = usesProxyProtocol && trustedProxies.length > 0;
  return [
    ...trustedProxies.map((subnet) => `acl trusted src ${subnet}`),
    ...(isExpected ? ["tcp-request connection expect-proxy layer4 if trusted"] : []),
  ];
}

/** A load balancer that ends TLS names the port 443, or describes the session in version 2. */
function readProxyHeader(): string[] {
  return [
    set("scheme", "str(https)", "{ fc_rcvd_proxy } { dst_port 443 }"),
    ".if version_atleast(2.9)",
    set("scheme", "str(https)", "{ fc_pp_tlv(SSL),bytes(0,1),be2dec(,1),and(1) eq 1 }"),
    ".endif",
  ];
}

function readForwardedHeaders(): string[] {
  const lacks = (name: string) => `${has("behind")} !{ req.hdr(${name}) -m found }`;
  // An entry can have quotes, a port, and the IPv6 form of an IPv4 address.
  const bare = [
    String.raw`regsub("^\x22?\[([^]]*)\].*$","\1")`,
    String.raw`regsub("^\x22?(::ffff:)?([0-9.]+)(:[0-9]+)?\x22?$","\2",i)`,
  ].join(",");
  return [
    // Each trusted proxy has appended the address of its own client.
    ...trustedHops.flatMap((hop) => {
      const entry = `entry${hop}`;
      return [
        set(entry, `req.hdr(X-Forwarded-For,-${hop})`, has("behind"), "relayed"),
        set(
          entry,
          String.raw`'req.hdr(Forwarded,-${hop}),regsub("^(.*;)?for=([^;]*).*$","\2",i)'`,
          lacks("X-Forwarded-For"),
          "relayed",
          `{ req.hdr(Forwarded,-${hop}) -m sub -i for= }`,
        ),
        ...(hop === 1 ? [set(entry, "req.hdr(X-Real-IP)", has("behind"), `!${has(entry)}`)] : []),
        set("client", `ipv4(${unknownClient})`, has(entry)),
        set("client", `'var(txn.${entry}),${bare},ipmask(32,128)'`, has(entry)),
      ];
    }),
    // Of several values, one that says HTTPS wins, because a later proxy may have appended its own.
    ...Object.entries({ http: "ws", https: "wss" }).flatMap(([scheme, webSocket]) => [
      set(
        "scheme",
        `str(${scheme})`,
        has("behind"),
        `{ req.hdr(X-Forwarded-Proto) -m str -i ${scheme} ${webSocket} }`,
      ),
      set(
        "scheme",
        `str(${scheme})`,
        lacks("X-Forwarded-Proto"),
        `{ req.fhdr(Forwarded) -m reg -i 'proto=.?(${scheme}|${webSocket})([^s]|$)' }`,
      ),
    ]),
  ];
}

/** A router or another proxy may have forwarded the port, so only `Host` tells the one that the visitor used. */
function findPort(): string[] {
  return [
    set("port", "int(80)"),
    set("port", "int(443)", is("scheme", "https")),
    set("port", "req.fhdr(host),field(2,:),add(0)", "{ req.fhdr(host),field(2,:) -m int 1:65535 }"),
  ];
}

export function describeClient(): string[] {
  return [
    "http-request del-header X-Forwarded- -m beg",
    ...clientHeaders.map((name) => `http-request del-header ${name}`),
    findOtherSpellings(),
    "http-request add-header X-Forwarded-For %[var(txn.client)]",
    "http-request add-header X-Real-IP %[var(txn.client)]",
    "http-request add-header X-Forwarded-Proto %[var(txn.scheme)]",
    "http-request add-header X-Forwarded-Host %[req.fhdr(host)]",
    "http-request add-header X-Forwarded-Port %[var(txn.port)]",
  ];
}
