/** Helpers for defining, sending and checking requests that must be rejected. */
import { expect } from "vitest";
import type { LoneNode } from "./lone-node.ts";

/** A request, its expected status, and text that the response must contain. */
export type Case = readonly [
  what: string,
  method: string,
  path: string,
  body: unknown,
  status: number,
  words: string,
];

/** Sends each request, checks its response, and checks that the node's state is unchanged. */
export async function refuse(node: LoneNode, cases: readonly Case[]): Promise<void> {
  const before = await node.everything();
  const wrong: string[] = [];
  for (const [what, method, path, body, status, words] of cases) {
    const answer = await node.call(method, path, body);
    if (answer.status !== status || !answer.message.includes(words))
      wrong.push(`${what}: ${answer.status} ${answer.message}\n   not ${status} ${words}`);
  }
  expect(wrong.join("\n")).toBe("");
  expect(await node.everything()).toBe(before);
}

/** The prefix that dockerd adds to spec validation errors. */
export const invalid: string = "rpc error: code = InvalidArgument desc = ";

/** Returns a valid `service create` body with the given overrides. */
export function service(over: object = {}, container: object = {}, task: object = {}): object {
  return {
    Name: "bad",
    TaskTemplate: { ContainerSpec: { Image: "busybox", ...container }, ...task },
    ...over,
  };
}
export function create(what: string, body: unknown, status: number, words: string): Case {
  return [`service create: ${what}`, "POST", "/services/create", body, status, words];
}
export function network(what: string, body: unknown, status: number, words: string): Case {
  return [`network create: ${what}`, "POST", "/networks/create", body, status, words];
}
/** Returns a `network create` body. */
export function overlay(
  subnet: string | null,
  gateway: string | null = null,
  name = "bad",
): object {
  const config = {
    ...(subnet === null ? {} : { Subnet: subnet }),
    ...(gateway === null ? {} : { Gateway: gateway }),
  };
  return { Name: name, Driver: "overlay", IPAM: { Config: [config] } };
}
