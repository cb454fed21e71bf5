/**
 * Checks that the dashboard interprets stack files like Docker. The tests convert realistic stack
 * files to specs and check that the API accepts them.
 */
import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { readServiceSpec } from "../../../api/convert/service-spec.ts";
import { stackConverters } from "./stack-converters.ts";
import { parseStack, readSource } from "./stack-request.ts";

const demo = readFileSync("src/features/stacks/backend/testing/shop-stack.yml", "utf8");
const files = {
  "demo-start.sh": "c3RhcnQ=",
  "demo-password.txt": "cGFzcw==",
};
const plan = (text: string) => parseStack({ name: "shop", text, files }, stackConverters);

test("converts the demo stack to objects and specs that the API accepts", () => {
  const { stack, ignored } = plan(demo);
  expect(stack.networks.map(({ name }) => name)).toEqual(["shop_front"]);
  expect(stack.files.map(({ kind, name }) => `${kind} ${name}`)).toEqual([
    "secret shop_password",
    "config shop_start",
  ]);
  expect(stack.files[0]?.body).toEqual({
    Name: "shop_password",
    Data: "cGFzcw==",
    Labels: { "com.docker.stack.namespace": "shop" },
  });
  expect(ignored).toEqual([]);
  const specs = stack.services;
  for (const spec of specs) expect(() => readServiceSpec(spec, "create")).not.toThrow();
  expect(specs[0]).toMatchObject({
    Name: "shop_web",
    Mode: { Replicated: { Replicas: 6 } },
    TaskTemplate: {
      ContainerSpec: {
        Image: "shop:1",
        Args: ["sh", "/run/shop/start"],
        Env: ["NODE={{.Node.Hostname}}", "RELEASE=1", "TASK={{.Task.Slot}}"],
        Healthcheck: { Interval: 5e8, Retries: 20 },
        Secrets: [{ SecretName: "shop_password", File: { Name: "password", Mode: 0o444 } }],
        Configs: [{ ConfigName: "shop_start", File: { Name: "/run/shop/start" } }],
      },
      RestartPolicy: { Delay: 5e8 },
      Networks: [{ Target: "shop_front", Aliases: ["web"] }],
    },
    UpdateConfig: { Parallelism: 2, Order: "start-first", Monitor: 5e8 },
    Labels: { "shoal.http": "shop.test:80" },
  });
  expect(specs[1]).toMatchObject({
    TaskTemplate: {
      ContainerSpec: {
        Args: ["sh", "-c", "echo opened >> /data/visits; exec sleep 1d"],
        Mounts: [{ Type: "volume", Source: "shop_visits", Target: "/data" }],
      },
    },
  });
});

test("accepts alternative syntax", () => {
  const { stack, ignored } = plan(`
services:
  a:
    image: nginx
    restart: always
    links: [b]
    command: sh -c "echo 'a b' $$HOME"
    environment: [A=b=c, D]
    ports: [53:53/udp, { target: 80, published: 81, mode: host }]
    volumes: ["/srv:/srv:ro", { type: tmpfs, target: /t }]
    secrets: [{ source: key, target: tls.key, mode: 256 }]
    deploy:
      mode: global
      resources: { limits: { cpus: "0.5", memory: 64M }, reservations: { memory: 1g } }
      placement: { constraints: [node.role==worker], preferences: [{ spread: node.labels.zone }] }
secrets:
  key: { external: true }
`);
  expect(stack.networks.map(({ name }) => name)).toEqual(["shop_default"]);
  expect(ignored).toEqual(["links"]);
  expect(stack.services[0]).toMatchObject({
    Mode: { Global: {} },
    TaskTemplate: {
      ContainerSpec: {
        Args: ["sh", "-c", "echo 'a b' $HOME"],
        Env: ["A=b=c", "D"],
        Mounts: [
          { Type: "bind", Source: "/srv", Target: "/srv", ReadOnly: true },
          { Type: "tmpfs", Target: "/t" },
        ],
        Secrets: [{ SecretName: "key", File: { Name: "tls.key", Mode: 256 } }],
      },
      Resources: {
        Limits: { NanoCPUs: 5e8, MemoryBytes: 64 * 2 ** 20 },
        Reservations: { MemoryBytes: 2 ** 30 },
      },
      Placement: {
        Constraints: ["node.role==worker"],
        Preferences: [{ Spread: { SpreadDescriptor: "node.labels.zone" } }],
      },
    },
    EndpointSpec: {
      Ports: [
        { Protocol: "udp", TargetPort: 53, PublishedPort: 53 },
        { TargetPort: 80, PublishedPort: 81, PublishMode: "host" },
      ],
    },
  });
});

describe("error messages", () => {
  const service = (more: string) => `services:\n  web:\n    image: nginx\n    ${more}\n`;
  test.each([
    ["services: {}", "services: the stack file defines no services"],
    ["services:\n  web: {}", "service web: no image specified"],
    [service("colour: red"), "services.web Additional property colour is not allowed"],
    [
      service("ports: ['a:b']"),
      "services.web.ports.0 Does not match format 'ports': invalid containerPort: b",
    ],
    [service("volumes: ['./here:/there']"), "./here: host paths must be absolute"],
    [service("stop_grace_period: soon"), "stop_grace_period Does not match format 'duration'"],
    [
      service("hostname: $HOST"),
      "services.web.hostname: $HOST has no value, because environment variables are not available here; use a literal value or a default",
    ],
    [service("deploy: 5"), "services.web.deploy must be a mapping"],
    [
      `${service("")}secrets:\n  key: { file: ./other.key }`,
      "choose the file ./other.key together",
    ],
    [
      `${service("")}secrets:\n  a: { file: ./a/demo-start.sh }\n  b: { file: b/demo-start.sh }`,
      "a browser cannot distinguish b/demo-start.sh from a/demo-start.sh",
    ],
    ["a: [", "yaml: line 1: "],
  ])("%j", (text, message) => {
    expect(() => plan(text)).toThrow(message);
  });
});

test("an uploaded stack file is decoded from its bytes", () => {
  const upload = (bytes: Buffer) =>
    readSource(
      JSON.stringify({
        name: "a",
        text: "",
        files: { "s.yml": bytes.toString("base64") },
      }),
    );
  expect(upload(Buffer.from("\ufeffa: ü", "utf16le")).text).toBe("a: ü");
  expect(() => upload(Buffer.from("a: ü", "latin1"))).toThrow("s.yml: line 1: invalid UTF-8 bytes");
});

test("the stack file is the upload that defines services", () => {
  const upload = (files: Record<string, string>) => {
    const encoded = Object.entries(files).map(([name, text]) => [name, btoa(text)]);
    return readSource(JSON.stringify({ name: "a", text: "", files: Object.fromEntries(encoded) }));
  };
  const stack = "# The shop\nservices: {}";
  const config = "global: {}\njobs:\n  services: 1\n#services:";
  expect(upload({ "prometheus.yml": config, "stack.yml": stack }).text).toBe(stack);
  expect(() => upload({ "a.yml": stack, "b.yml": stack })).toThrow("several files define services");
  expect(() => upload({ "a.txt": stack })).toThrow("choose a stack file");
});

test("accepts the Compose features that need no other file, and names the line of an error", () => {
  const text =
    "name: other\nservices:\n  a: {image: a}\n  b: {extends: a}\n  c: {image: c, profiles: [x]}";
  expect(plan(text).stack.services.map(({ Name }) => Name)).toEqual(["shop_a", "shop_b"]);
  expect(() => plan(`${text}\ninclude: [/etc/a.yml]`)).toThrow(
    /^line 6: include.0: the dashboard cannot read/,
  );
});
