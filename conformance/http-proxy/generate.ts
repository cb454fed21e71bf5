/** Turns a seed into one case: a visitor, the proxies in front, a request, and what the task does. */
import { Draw } from "./draw.ts";
import { laneCount, networks, type Setup, type Site, setups, user } from "./layout.ts";

export type Header = readonly [name: string, value: string];
export type Client = "http1" | "http2" | "websocket" | "grpc";

/** These end with a complete response. `flaky` loses only its first one. */
const answers = ["answer", "interim", "early", "too-much", "flaky"] as const;
/** These send no valid response. Those with `-early` do not read the request's body. */
const losses = ["close", "reset", "close-early", "reset-early", "interim-close"] as const;
const invalid = ["babble", "half-header", "bad-status", "two-lengths"] as const;
const brokenBodies = ["too-little", "half-chunk", "stall-body"] as const;
/** The task waits, and the client leaves: during its upload, before the response, or within it. */
const departures = ["left-upload", "left", "left-body"] as const;
export const behaviors: Readonly<Record<"brokenBodies" | "departures", readonly Behavior[]>> = {
  brokenBodies,
  departures,
};
export type Behavior =
  | (typeof answers | typeof losses | typeof invalid)[number]
  | (typeof brokenBodies | typeof departures)[number]
  | "stall";

/** How the visitor's request arrives. */
interface Front {
  readonly form: string;
  /** The source address of the connection. */
  readonly peer: string;
  readonly isTls: boolean;
  readonly preamble: { version: 1 | 2; source: string; port: number } | null;
  readonly stated: readonly Header[];
}

interface Visitor {
  readonly address: string;
  readonly isMember: boolean;
  readonly scheme: "http" | "https";
  readonly port: number;
}

export interface Case {
  readonly seed: number;
  readonly setup: Setup;
  readonly client: Client;
  /** If true, a good request precedes this one on its connection. */
  readonly isReused: boolean;
  readonly visitor: Visitor;
  readonly front: Front;
  readonly site: Site;
  readonly pool: string;
  /** Each case has its own name, by which its lines in the log and its counters are found. */
  readonly host: string;
  readonly authority: string;
  readonly method: string;
  readonly path: string;
  readonly password: string | null;
  /** The visitor's attempts to set the proxy's headers, and harmless headers with odd names. */
  readonly headers: readonly Header[];
  readonly body: { readonly bytes: number; readonly hasLength: boolean };
  readonly behavior: Behavior;
  readonly response: {
    readonly status: number;
    readonly bytes: number;
    readonly hasLength: boolean;
  };
}

/** The value of every forged header. */
export const forged = "127.66.255.254";
export const harmless = "harmless";
export const defaultPorts = { http: 80, https: 443 } as const;

export function generate(seed: number): Case {
  const draw = new Draw(seed);
  const setup = draw.one(...setups);
  const client = draw.one<Client>(
    ...(["http1", "http1", "http1", "http2", "http2", "http2", "websocket", "grpc"] as const),
  );
  const isPlain = client === "http1" || client === "http2";
  const sites: Site[] = isPlain ? ["alias", "guarded", "guarded", "guarded", "partial"] : [];
  const site = draw.one<Site>("open", "open", "open", "open", "secure", "secure", ...sites);
  const [visitor, front] = drawArrival(draw, seed, setup, client);
  const hasRoutes = site === "guarded" || site === "partial";
  const behavior = hasRoutes ? "answer" : drawBehavior(draw, client);
  const size = `${draw.one("one", "many")}${seed % laneCount}`;
  const stalls = behavior.startsWith("stall");
  const rpc = stalls ? "slowrpc" : `rpc${seed % laneCount}`;
  const pool = client === "grpc" ? rpc : stalls ? "slow" : size;
  const host = `s${seed}.${pool}.${site}.test`;
  const hasPort = visitor.port !== defaultPorts[visitor.scheme] || draw.chance(15);
  const method = drawMethod(draw, client, behavior);
  const hasBody = ["POST", "PUT", "PATCH"].includes(method);
  // Only a body that exceeds the sockets' buffers is still on its way when a task breaks it off.
  const large = behavior.endsWith("-early") ? [4_000_000, 4_000_000, 4_000_000] : [];
  const bytes = hasBody ? draw.one(0, 9, 9, 9, 3_000, 20_000, 70_000, 600_000, ...large) : 0;
  const status = isPlain
    ? draw.one(200, 200, 200, 200, 201, 204, 304, 404, 425, 500, 502, 503)
    : 200;
  return {
    seed,
    setup,
    client,
    isReused: client !== "websocket" && draw.chance(50),
    visitor,
    front,
    site,
    pool,
    host,
    authority: `${draw.chance(10) ? host.toUpperCase() : host}${hasPort ? `:${visitor.port}` : ""}`,
    method,
    path: client === "grpc" ? grpcPath : drawPath(draw, hasRoutes),
    password: site === "guarded" ? draw.one(null, null, "wrong", user.password) : null,
    headers: drawHeaders(draw, client, front),
    body: { bytes: behavior === "left-upload" ? 20_000 : bytes, hasLength: draw.chance(75) },
    behavior,
    response: { status, bytes: draw.one(0, 5, 5, 40_000, 300_000), hasLength: draw.chance(60) },
  };
}

export const grpcPath = "/test.Echo/Call";

function drawMethod(draw: Draw, client: Client, behavior: Behavior): string {
  if (client === "websocket") return "GET";
  if (client === "grpc" || behavior === "left-upload") return "POST";
  const withoutBody = behaviors.brokenBodies.includes(behavior) || behavior === "left-body";
  const rare = ["PUT", "PATCH", "DELETE", "OPTIONS", withoutBody ? "GET" : "HEAD"];
  return draw.one("GET", "GET", "GET", "POST", "POST", "POST", "POST", ...rare);
}

function drawBehavior(draw: Draw, client: Client): Behavior {
  if (draw.chance(35)) return "answer";
  if (client === "grpc") return draw.one("early", "close", "reset", "too-little", "stall", "left");
  if (client === "websocket")
    return draw.one("close", "reset", "flaky", "stall", "left", ...invalid);
  return draw.one<Behavior>(
    ...[...answers, ...losses, ...invalid, ...brokenBodies, ...departures],
    ...(["close", "reset", "stall"] as const),
  );
}

function drawArrival(draw: Draw, seed: number, setup: Setup, client: Client): [Visitor, Front] {
  const isRelayed = setup.trustedProxies.length > 0 && draw.chance(80);
  const version = isRelayed && setup.usesProxyProtocol ? draw.one<1 | 2>(1, 2) : null;
  const headerForms = ["x-forwarded", "x-forwarded", "forwarded", "both"];
  const otherForms = version === null ? [] : ["passes-tls", "passes-tls", "ends-tls"];
  const drawn = isRelayed ? draw.one(...headerForms, ...otherForms) : "none";
  const needsTls = client === "http2" || client === "grpc";
  const form = drawn === "ends-tls" && needsTls ? "passes-tls" : drawn;
  const hasHeaders = headerForms.includes(form);
  const isHttps =
    form === "ends-tls" || (needsTls && !hasHeaders) || draw.chance(needsTls ? 90 : 60);
  const scheme = isHttps ? "https" : "http";
  const ports = [defaultPorts[scheme], defaultPorts[scheme], setup[`${scheme}Port`], 9000];
  const port = form === "ends-tls" ? 443 : draw.one(...ports);
  const isMember = draw.chance(35);
  const address =
    isRelayed && draw.chance(20)
      ? `2001:db8:${isMember ? 66 : 65}:${(1 + (seed % 0xffff)).toString(16)}::1`
      : `${networks[isMember ? "member" : "stranger"]}.${Math.floor(seed / 250) % 250}.${1 + (seed % 250)}`;
  const visitor = { address, isMember, scheme, port } as const;
  const isTls = hasHeaders
    ? needsTls || (isHttps && draw.chance(25))
    : isHttps && form !== "ends-tls";
  // With headers, a load balancer that sends the PROXY protocol has another proxy as its client.
  const source = hasHeaders ? `${networks.trusted}.2` : address;
  const destination = hasHeaders ? defaultPorts[isTls ? "https" : "http"] : port;
  return [
    visitor,
    {
      form,
      peer: isRelayed ? `${networks.trusted}.1` : address,
      isTls,
      preamble: version === null ? null : { version, source, port: destination },
      stated: hasHeaders ? drawStatement(draw, form, visitor, client) : [],
    },
  ];
}

/** Returns the headers of a trusted proxy, which appends to what the visitor has sent. */
function drawStatement(draw: Draw, form: string, visitor: Visitor, client: Client): Header[] {
  const { address, scheme } = visitor;
  const chain = [...draw.some(30, forged), address, ...draw.some(30, `${networks.trusted}.3`)];
  const isWs = client === "websocket" && draw.chance(60);
  const usual: Header[] = [
    ["X-Forwarded-For", chain.join(draw.one(", ", ","))],
    ["X-Forwarded-Proto", isWs ? scheme.replace("http", "ws") : scheme],
  ];
  const node = address.includes(":") ? `"[${address}]"` : address;
  const pairs = [
    `for=${node}`,
    draw.one(`proto=${scheme}`, `proto=${scheme}`, `Proto="${scheme}"`),
  ];
  const standard: Header = ["Forwarded", (draw.chance(50) ? pairs : pairs.toReversed()).join(";")];
  if (form === "x-forwarded") return usual;
  return form === "forwarded" ? [standard] : [...usual, standard];
}

function drawHeaders(draw: Draw, client: Client, { stated, form }: Front): Header[] {
  const separators = client === "grpc" ? "-_." : "----____..~!*+";
  const spell = (name: string) => {
    const text = name.replaceAll("-", () => draw.one(...separators));
    return draw.one(text, text.toLowerCase(), text.toUpperCase());
  };
  const suffixes = ["For", "Proto", "Host", "Port", "User", "Prefix"];
  const reserved = [...suffixes.map((suffix) => `X-Forwarded-${suffix}`), "X-Real-IP", "Proxy"];
  // What a proxy that states headers passes on under these names is its own statement.
  const isStatement = (name: string) =>
    stated.length > 0 && /^x-forwarded-(for|proto)$/i.test(name);
  const names = draw.chance(50) ? draw.some(30, ...reserved, "X-Shoal-Hop").map(spell) : [];
  const hasForwarded = (stated.length === 0 || form === "x-forwarded") && draw.chance(15);
  const claim = `for=${forged}${stated.length === 0 ? ";proto=https" : ""}`;
  return [
    ...names
      .filter((name) => !isStatement(name))
      .map((name): Header => [name, /proto$/i.test(name) && draw.chance(50) ? "https" : forged]),
    ...(hasForwarded ? [["Forwarded", claim] as const] : []),
    ...draw
      .some(15, "X-Api-Key", "X-Forwarder", "X-Real-IPs", "My-X-Forwarded-For")
      .map((name): Header => [spell(name), harmless]),
  ];
}

function drawPath(draw: Draw, hasRoutes: boolean): string {
  const query = draw.one("", "", "", "?a=1", "?next=/admin/../%", "?");
  if (!hasRoutes && draw.chance(60)) return `/page${query}`;
  const encode = (letter: string) => `%${letter.charCodeAt(0).toString(16)}`;
  const name = [...draw.one("admin", "admin", "admin", "staff", "staff", "admins", "Admin", "page")]
    .map((letter) => (draw.chance(12) ? encode(letter) : letter))
    .join("");
  const before = [
    "//",
    "/./",
    "/x/../",
    "/x/%2e%2E/",
    "/%2f",
    "/x/..%2F",
    "/%/../",
    "/x//../",
    "/x/",
  ];
  const after = ["/50%", "/%zz", "/%4", "/%00", "/%25", "/a%20b", "/%C3%A9", "/%ff", "/a+b", "//x"];
  const ends = ["/.", "/..", "/../page", "%2Fx", ";v=1", ".", "/.hidden", "/..."];
  const end = draw.one(draw.one("", "/", "/x"), draw.one(...after), draw.one(...after, ...ends));
  return `${draw.chance(30) ? draw.one(...before) : "/"}${name}${end}${query}`;
}
