/**
 * Checks that templates within the limits are expanded, and that others are rejected with an error
 * that names the limit.
 */
import { expect, test } from "vitest";
import { expandContainerSpec, expandHostname } from "./expand.ts";
import { aTaskSpec } from "./testing/rows.ts";

const serviceLabels = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`l${at}`, "v"]));
const task = { id: "t", serviceId: "s", serviceName: "web", serviceLabels, slot: 1, nodeId: "n" };
const node = { hostname: "host", os: "linux", architecture: "x86_64" };
const { container } = aTaskSpec();

function expand(...values: readonly string[]): string | undefined {
  const env = values.map((value) => `A=${value}`);
  return expandContainerSpec({ ...container, env }, task, node).env[0]?.slice(2);
}
const parentheses = (depth: number, inner = "1") =>
  `${"(".repeat(depth)}${inner}${")".repeat(depth)}`;
const loops = (depth: number) =>
  `${"{{range $.Service.Labels}}".repeat(depth)}${"{{end}}".repeat(depth)}`;
const pipes = (inner: string) => `(${inner}${"|print".repeat(100)})`;

test.each([
  ["50,000 actions", "{{.Service.Name}}".repeat(50_000), "web".repeat(50_000)],
  ["200 parentheses", `{{${parentheses(200)}}}`, "1"],
  ["200 branches", `{{if 0}}${"{{else if 0}}".repeat(200)}{{else}}x{{end}}`, "x"],
  ["nested calls", '{{printf "%s-%3s" (index .Service.Labels "l1") (print (len "ab"))}}', "v-  2"],
  ["a field of a result", "{{(.Service).Name}}", "web"],
  [
    "range variables",
    "{{range $k, $v := .Node.Platform}}{{$k}}={{$v}} {{end}}",
    "Architecture=x86_64 OS=linux ",
  ],
])("a template with %s is expanded", (_, template, expected) => {
  expect(expand(template)).toBe(expected);
});

test.each([
  ["length", ["{{1}}".repeat(300_000)], "more than 1048576 characters"],
  ["parentheses", [`{{${parentheses(50_000)}}}`], "more than 250 levels"],
  ["blocks", ["{{if 1}}".repeat(50_000)], "more than 250 levels"],
  ["branches", [`{{if 0}}${"{{else if 0}}".repeat(50_000)}{{end}}`], "more than 250 levels"],
  ["pipeline stages", [`{{1${"|not".repeat(50_000)}}}`], "more than 250 levels"],
  ["pipelines in pipelines", [`{{${pipes(pipes(pipes("1")))}}}`], "more than 250 levels"],
  ["arguments", [`{{print${" 1".repeat(200_000)}}}`], "more than 10000 arguments"],
  ["a printf width", ['{{printf "%400000000d" 1}}'], "more than 65536 characters"],
  ["a printf precision", ['{{printf "%.400f" 1}}'], "more than 100 digits"],
  [
    "a value that doubles",
    [`{{$a := "x"}}${"{{$a = print $a $a}}".repeat(60)}`],
    "8388608 characters",
  ],
  ["nested loops", [loops(8)], "more than 250000 steps"],
  ["many templates", new Array<string>(100).fill(loops(2)), "more than 250000 steps"],
])("exceeding the limit on %s is rejected", (_, values, message) => {
  expect(() => expand(...values)).toThrow(message);
});

test("a host name has smaller limits, because the leader expands it for every task", () => {
  const hostname = `h${loops(2)}`;
  expect(expandHostname({ hostname }, task, node)).toBe("");
  expect(() => expandContainerSpec({ ...container, hostname }, task, node)).toThrow("1000 steps");
});
