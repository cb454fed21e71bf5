// Checks that templates expand as in Docker and that errors use Docker's messages. The expected
// values come from dockerd 28.
import { expect, test } from "vitest";
import { expandContainerSpec, expandFile, expandHostname, type TemplateTask } from "./expand.ts";
import { aMount, aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import { validateServiceSpec } from "./validate.ts";

const task: TemplateTask = {
  id: "t1",
  serviceId: "s1",
  serviceName: "web",
  serviceLabels: { zone: "a", "com.example/x": "dotted" },
  slot: 3,
  nodeId: "n1",
};
const node = { hostname: "host1", os: "linux", architecture: "x86_64" };
const { container } = aTaskSpec();

test.each([
  ["plain {text}", "plain {text}"],
  ["{{.Service.Name}}-{{.Task.Slot}}", "web-3"],
  ["{{ .Service.ID }} {{.Task.ID}} {{.Task.Name}}", "s1 t1 web.3.t1"],
  ["{{.Node.ID}} {{.Node.Hostname}}", "n1 host1"],
  ["{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/x86_64"],
  ["{{.Service.Labels.zone}}", "a"],
  ['{{index .Service.Labels "com.example/x"}}{{index .Service.Labels "none"}}', "dotted"],
  ['a {{- " b " -}} c', "a b c"],
  ['{{if eq .Task.Slot "3"}}third{{else}}other{{end}}', "third"],
  ['{{.Task.Slot | printf "%s-%s" .Service.Name}}', "web-3"],
  ["{{/* nothing */}}x", "x"],
])("%s expands to %s", (template, text) => {
  expect(expandHostname({ hostname: template }, task, node)).toBe(text);
});

test("a host name that cannot be expanded is empty for the task's peers", () => {
  expect(expandHostname({ hostname: "{{.Service.Labels.gone}}" }, task, node)).toBe("");
  expect(expandHostname({ hostname: null }, task, node)).toBe("");
});

test("job slots are numbered from 0", () => {
  const hostname = "{{.Task.Slot}} {{.Task.Name}}";
  const first = { ...task, slot: 1, jobIteration: 2 };
  expect(expandHostname({ hostname }, first, node)).toBe("0 web.0.t1");
});

test("a global service's slot is its node", () => {
  const hostname = "{{.Task.Slot}} {{.Task.Name}}";
  expect(expandHostname({ hostname }, { ...task, slot: 0 }, node)).toBe("n1 web.n1.t1");
});

test("expands env values and the source, target, labels and driver options of mounts", () => {
  const name = "{{.Service.Name}}";
  const volume = {
    noCopy: false,
    subpath: "",
    labels: { [name]: name },
    driver: { name: "local", options: { device: `/srv/${name}` } },
  };
  const mount = aMount({ kind: "volume", source: name, target: `/${name}`, volume });
  const spec = { ...container, env: [`${name}=${name}`, "A"], mounts: [mount] };
  const { env, mounts } = expandContainerSpec(spec, task, node);
  expect(env).toEqual([`${name}=web`, "A"]);
  expect(mounts).toEqual([
    {
      ...mount,
      source: "web",
      target: "/web",
      volume: {
        ...volume,
        labels: { [name]: "web" },
        driver: { name: "local", options: { device: "/srv/web" } },
      },
    },
  ]);
});

test.each([
  [
    "{{.Nope}}",
    `template: expansion:1:2: executing "expansion" at <.Nope>: can't evaluate field Nope in type *template.Context`,
  ],
  ["a\n{{.Service.Nope}}", "template: expansion:2:2: executing"],
  [
    "{{.Task.Nope}}",
    "can't evaluate field Nope in type struct { ID string; Name string; Slot string }",
  ],
  ["{{.Node.Platform.Nope}}", "can't evaluate field Nope in type template.Platform"],
  ["{{.Service.Labels.nope}}", 'map has no entry for key "nope"'],
  ["{{.Service.Name", "template: expansion:1: unclosed action"],
  ["{{nope}}", 'template: expansion:1: function "nope" not defined'],
  ['{{secret "x"}}', 'function "secret" not defined'],
  ["{{if .Task}}", "unexpected EOF"],
  ["{{end}}", "unexpected {{end}}"],
  ['{{"\\q"}}', "invalid syntax"],
])("a service with the host name %j is rejected: %s", (hostname, words) => {
  const spec = aServiceSpec("web", { task: aTaskSpec({ container: { ...container, hostname } }) });
  expect(() => validateServiceSpec(spec)).toThrow("desc = expanding hostname failed: template: ");
  expect(() => validateServiceSpec(spec)).toThrow(words);
});

test("validation applies to the expanded value, not to the template text", () => {
  const withHostname = (hostname: string) =>
    aServiceSpec("web", { task: aTaskSpec({ container: { ...container, hostname } }) });
  expect(() => validateServiceSpec(withHostname("{{.Service.Name}}-{{.Task.Slot}}"))).not.toThrow();
  expect(() => validateServiceSpec(withHostname("{{.Service.Name}} 1"))).toThrow(
    "invalid hostname",
  );
});

test("a secret or config template can read other secrets and configs by target, and environment variables", () => {
  const functions = {
    secret: (target: string) => `secret of ${target}`,
    config: (target: string) => `config of ${target}`,
    env: (name: string) => `value of ${name}`,
  };
  const text = '{{secret "a"}}, {{config "/b"}}, {{env "C"}}, {{.Node.Hostname}}';
  expect(expandFile("config x", text, task, node, functions)).toBe(
    "secret of a, config of /b, value of C, host1",
  );
});
