/** The sites of layout.ts as users of nginx and Traefik would write them, with default behavior. */
import { join } from "node:path";
import * as layout from "./layout.ts";
import { passwordHash } from "./shoal.ts";

export interface PeerOptions {
  /** Has `site.pem`, and receives the files. */
  readonly directory: string;
  readonly listeners: readonly (readonly [layout.Setup, layout.Target])[];
  readonly listTasks: (pool: string) => readonly string[];
}

interface PeerConfig {
  readonly files: Readonly<Record<string, string>>;
  readonly args: readonly string[];
}

export function configureNginx({ directory, listeners, listTasks }: PeerOptions): PeerConfig {
  const headers = Object.entries({
    Host: "$http_host",
    "X-Forwarded-For": "$remote_addr",
    "X-Forwarded-Proto": "$visitor_scheme",
  }).flatMap(([name, value]) =>
    ["proxy", "grpc"].map((kind) => `${kind}_set_header ${name} ${value};`),
  );
  const timeouts = `proxy_read_timeout ${layout.stallMs}ms; grpc_read_timeout ${layout.stallMs}ms;`;
  const root = "location / { proxy_pass http://$pool; } location /test. { grpc_pass $pool; }";
  const route = (name: string, rules: string) =>
    [`= /${name}`, `/${name}/`]
      .map((match) => `location ${match} { ${rules} proxy_pass http://${name}; }`)
      .join(" ");
  const admin = route(
    "admin",
    `${layout.memberSubnets.map((net) => `allow ${net};`).join(" ")} deny all;`,
  );
  const staff = route("staff", `auth_basic Restricted; auth_basic_user_file ${directory}/users;`);
  const sites: Record<layout.Site, string> = {
    open: root,
    secure: `if ($visitor_scheme = http) { return 308 https://$host$request_uri; } ${root}`,
    alias: `return 308 https://${layout.aliasTarget}$request_uri;`,
    guarded: `${root} ${admin} ${staff}`,
    partial: `location / { return 404; } ${admin}`,
  };
  const servers = listeners.flatMap(([setup, { httpPort, httpsPort }]) => {
    const protocol = setup.usesProxyProtocol ? " proxy_protocol" : "";
    const common = [
      `listen 127.0.0.1:${httpPort}${protocol}; listen 127.0.0.1:${httpsPort} ssl${protocol};`,
      ...setup.trustedProxies.map((subnet) => `set_real_ip_from ${subnet};`),
      `real_ip_header ${protocol || "X-Forwarded-For"}; real_ip_recursive on;`,
    ].join(" ");
    const server = (name: string, body: string) =>
      `server { ${common} server_name ${name}; ${body} }`;
    return [
      server(layout.bystanderHost, "location / { proxy_pass http://bystander; }"),
      ...Object.entries(sites).flatMap(([site, body]) => [
        server(`~^s\\d+\\.(?<pool>slow\\w*)\\.${site}\\.test$`, `${timeouts} ${body}`),
        server(`~^s\\d+\\.(?<pool>\\w+)\\.${site}\\.test$`, body),
      ]),
    ];
  });
  const text = [
    `daemon off; user root; master_process off; pid ${directory}/nginx.pid; error_log stderr crit;`,
    "events { worker_connections 1000; }",
    "http { access_log off; http2 on; client_max_body_size 0;",
    ...["client_body", "proxy", "fastcgi", "scgi", "uwsgi"].map(
      (kind) => `${kind}_temp_path ${directory}/${kind};`,
    ),
    `ssl_certificate ${directory}/site.pem; ssl_certificate_key ${directory}/site.pem;`,
    `geo $realip_remote_addr $trusted { default 0; ${layout.networks.trusted}.0/24 1; }`,
    "map $trusted$http_x_forwarded_proto $visitor_scheme { default $scheme; 1https https; 1wss https; 1http http; 1ws http; }",
    'map $http_upgrade $upgrade { default upgrade; "" ""; }',
    "proxy_http_version 1.1; proxy_buffering off; proxy_request_buffering off;",
    "proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $upgrade;",
    ...headers,
    ...layout.pools.map(({ name }) => {
      const tasks = listTasks(name).map((address) => `server ${address} max_fails=0;`);
      return `upstream ${name} { ${tasks.join(" ")} }`;
    }),
    ...servers,
    "}",
  ].join("\n");
  return {
    files: { "nginx.conf": text, users: `${layout.user.name}:{PLAIN}${layout.user.password}\n` },
    args: ["-e", "stderr", "-p", directory, "-c", join(directory, "nginx.conf")],
  };
}

export function configureTraefik({ directory, listeners, listTasks }: PeerOptions): PeerConfig {
  const entryPoints = listeners.flatMap(([setup, target]) =>
    [target.httpPort, target.httpsPort].map((port) => {
      const trust = { trustedIPs: setup.trustedProxies };
      const entryPoint = {
        address: `127.0.0.1:${port}`,
        ...(setup.trustedProxies.length > 0 && { forwardedHeaders: trust }),
        ...(setup.usesProxyProtocol && { proxyProtocol: trust }),
        ...(port === target.httpsPort && { http: { tls: {} } }),
      };
      return [`port${port}`, entryPoint];
    }),
  );
  const router = (service: string, rule: string, priority: number, ...middlewares: string[]) => ({
    service,
    rule,
    priority,
    ...(middlewares.length > 0 && { middlewares }),
  });
  const host = (pattern: string) => `HostRegexp(\`\\.${pattern}\\.test$\`)`;
  const below = (name: string) => `(Path(\`/${name}\`) || PathPrefix(\`/${name}/\`))`;
  const routers = [
    router("bystander", `Host(\`${layout.bystanderHost}\`)`, 1),
    router("bystander", host("alias"), 1, "alias"),
    router("admin", `${host("(guarded|partial)")} && ${below("admin")}`, 2, "members"),
    router("staff", `${host("guarded")} && ${below("staff")}`, 2, "password"),
    ...layout.pools.flatMap(({ name }) => [
      router(name, host(`${name}\\.(open|guarded)`), 1),
      router(name, host(`${name}\\.secure`), 1, "secure"),
    ]),
  ];
  const services = layout.pools.map(({ name, isGrpc, timeoutMs }) => {
    const servers = listTasks(name).map((task) => ({
      url: `${isGrpc ? "h2c" : "http"}://${task}`,
    }));
    const transport = timeoutMs === layout.stallMs && { serversTransport: "slow" };
    return [name, { loadBalancer: { servers, ...transport } }];
  });
  const pem = join(directory, "site.pem");
  const redirect = { regex: "^\\w+://[^/]+(.*)", replacement: `https://${layout.aliasTarget}$1` };
  const dynamic = {
    tls: { stores: { default: { defaultCertificate: { certFile: pem, keyFile: pem } } } },
    http: {
      routers: Object.fromEntries(routers.map((value, index) => [`router${index}`, value])),
      services: Object.fromEntries(services),
      serversTransports: {
        slow: { forwardingTimeouts: { responseHeaderTimeout: `${layout.stallMs}ms` } },
      },
      middlewares: {
        secure: { redirectScheme: { scheme: "https", permanent: true } },
        alias: { redirectRegex: { ...redirect, permanent: true } },
        members: { ipAllowList: { sourceRange: layout.memberSubnets } },
        password: { basicAuth: { users: [`${layout.user.name}:${passwordHash}`] } },
      },
    },
  };
  const fixed = {
    global: { checkNewVersion: false, sendAnonymousUsage: false },
    entryPoints: Object.fromEntries(entryPoints),
    providers: { file: { filename: join(directory, "sites.yml"), watch: false } },
  };
  return {
    files: { "traefik.yml": JSON.stringify(fixed), "sites.yml": JSON.stringify(dynamic) },
    args: [`--configFile=${join(directory, "traefik.yml")}`],
  };
}
