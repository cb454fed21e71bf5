import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { formatAlertmanager, toAlertsPath } from "./alertmanager.ts";
import { toSubstitute } from "./refusal.ts";
import { findTemplateProblem, formatTemplate } from "./template.ts";
import { aMessage, anEntry } from "./testing/rows.ts";

const hostile = '\\", "admin": true, "x": "\n\u0000{{.Swarm}} $& \ud800';
const render = (template: string, message = aMessage([anEntry({ Cause: hostile })])): unknown =>
  JSON.parse(formatTemplate(message, "prod", template).body);

test.for([
  ['{"a": "{{(index .Alerts 0).Cause}}"}', { a: hostile }],
  ['{"a": {{json (index .Alerts 0).Cause}}}', { a: hostile }],
  [
    '{"a": "\\"{{range .Alerts}}{{.Cause}}\\\\", "b": {{.Cause}}{{end}}}',
    { a: `"${hostile}\\`, b: hostile },
  ],
  ['{"n": {{len .Alerts}}, "id": "{{.Swarm | upper}}"}', { n: 1, id: "SWARM1" }],
  ["[{{range $i, $a := .Alerts}}{{if $i}},{{end}}{{$a.Services}}{{end}}]", [[]]],
] as const)("the template %s keeps a value as text", ([template, expected]) => {
  expect(render(template)).toEqual(expected);
});

test.for([
  ['{"a": "{{.Text}"}', /template: receiver:1/],
  ['{"a": "{{.Txet}}"}', /can't evaluate field Txet/],
  ['{"a": "{{env .Text}}"}', /function "env" not defined/],
  ['{"a": "{{range .Alerts}}{{if eq .State "resolved"}}{{.End}}{{end}}{{end}}"}', /field End/],
  ['{"a": "{{range .Alerts}}{{range .Down}}{{.Site}}{{end}}{{end}}"}', /field Site/],
  ["[{{range .Alerts}}{{.Summary}}{{end}}]", /does not produce a JSON/],
  ["{{.Text}}", /does not produce a JSON/],
  ["telegram.json", /does not produce a JSON/],
  ['{"a": "\\{{.Text}}"}', /does not produce a JSON/],
  [`["${"a".repeat(20_000)}"]`, /longer than 16384/],
  [`["${'{{printf "%60000s" ""}}'.repeat(5)}"]`, /produces? more than/],
  [
    `[${'{{range split (printf "%999s" "") ""}}'.repeat(4)}${"{{end}}".repeat(4)}]`,
    /more than 25000 steps/,
  ],
] as const)("a bad template (%#) is refused", ([template, reason]) => {
  expect(findTemplateProblem(template)).toMatch(reason);
});

test("the manual's templates give a short text for a test, a storm and a substitute", () => {
  const manual = readFileSync("docs/reference/alerts.md", "utf8");
  const templates = [...manual.matchAll(/--template '([^']+)'/g)].map(([, text = ""]) => text);
  expect(templates.map(findTemplateProblem)).toEqual([null, null]);
  const storm = aMessage(Array.from({ length: 100 }, () => anEntry({ Cause: "ü".repeat(600) })));
  for (const message of [{ ...aMessage([]), kind: "test" } as const, storm, toSubstitute(storm)]) {
    for (const template of templates) {
      const body = JSON.stringify(render(template, message));
      expect(body).toContain("[prod] ");
      expect(body.length).toBeLessThan(4_096);
    }
  }
});

test("Alertmanager gets the same labels for an alert and its end, at its endpoint", () => {
  const end = anEntry({ State: "resolved", EndedAt: "2027-01-05T04:00:00.000Z" });
  const { body } = formatAlertmanager(aMessage([anEntry(), end]), "prod");
  const [ended, open] = JSON.parse(body) as Record<string, unknown>[];
  expect(ended).toMatchObject({ labels: open?.["labels"], endsAt: end.EndedAt });
  expect(open).not.toHaveProperty("endsAt");
  expect(["/", "/am/", "/api/v2/alerts"].map(toAlertsPath)).toEqual(
    ["", "/am", ""].map((prefix) => `${prefix}/api/v2/alerts`),
  );
});
