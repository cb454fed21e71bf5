import type { VNode } from "preact";
import { expect, test } from "vitest";
import { richText } from "./page/rich-text.ts";

const links = new Map([
  ["shop_api", "#/api"],
  ["revision 26 of stack shop", "#/26"],
  ["revision 2", "#/2"],
]);

function toMarkup(child: unknown): string {
  if (Array.isArray(child)) return child.map(toMarkup).join("");
  if (child === null || typeof child === "string") return child ?? "";
  const { type, props } = child as VNode<{ href?: string }>;
  return `<${String(type)}${props.href ?? ""}>${toMarkup(props.children)}</>`;
}

test.each([
  ["run `shoal service ps shop_api`", "run <code>shoal service ps shop_api</>"],
  ['Run "shoal stack abort shop".', "Run <code>shoal stack abort shop</>."],
  ["shop_api: waits for shop_api2.", "<a#/api>shop_api</>: waits for shop_api2."],
  ["after revision 26 of stack shop.", "after <a#/26>revision 26 of stack shop</>."],
  ["revision 2 of service other, revision 21", "revision 2 of service other, revision 21"],
  ['one ` and a "name"', 'one ` and a "name"'],
])("the message %j is rendered as %j", (text, expected) => {
  expect(toMarkup(richText(text, links))).toBe(expected);
});
