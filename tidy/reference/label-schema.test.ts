import { globSync, readFileSync } from "node:fs";
import { Ajv } from "ajv";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { allLabels } from "../../src/model/labels.ts";
import { listExamples, renderLabelSchema } from "./label-schema.ts";

const validate = new Ajv({ strict: false }).compile(JSON.parse(renderLabelSchema()));
const isValid = (text: string) => validate(parse(text, { merge: true }));
const withLabels = (labels: string) => `services: {web: {deploy: {labels: ${labels}}}}`;

test("the example files are valid", () => {
  const files = globSync("examples/*/{compose,stack}.y*ml");
  expect(files.length).toBeGreaterThan(3);
  for (const file of files) {
    expect(isValid(readFileSync(file, "utf8")), `${file}: ${JSON.stringify(validate.errors)}`).toBe(
      true,
    );
  }
});

test("every documented value is valid under every spelling, as a mapping and as a list", () => {
  for (const label of allLabels.filter(({ targets }) => targets.includes("service"))) {
    for (const value of [...listExamples(label), ...(label.parser.choices ?? [])]) {
      expect(label.parser.parse(value), `${label.key}=${value}`).toBeDefined();
      for (const key of label.spellings) {
        for (const labels of [{ [key]: value }, [`${key}=${value}`]]) {
          expect(isValid(withLabels(JSON.stringify(labels))), `${key}=${value}`).toBe(true);
        }
      }
    }
  }
});

test.each([
  withLabels(`{shoal.alert: false, shoal.priority: 5, shoal.publish.80: local, team: a}`),
  withLabels(`{shoal.balance: "$BALANCE"}`),
  "volumes: {db: {labels: {shoal.backup: offsite}}, cache: }",
  "services: {web: {labels: [traefik.enable=true], x-own: 1}}",
])("%s is valid", (text) => {
  expect(isValid(text)).toBe(true);
});

test.each([
  withLabels("{shoal.htp: a}"),
  withLabels("[shoal.htp=a]"),
  withLabels("{shoal.balance: nearst}"),
  withLabels("{shoal.backup: offsite}"),
  "services: {web: {labels: {shoal.http: 'shop.test:80'}}}",
  "volumes: {db: {labels: {shoal.volume: folow}}}",
])("%s is marked", (text) => {
  expect(isValid(text)).toBe(false);
});
