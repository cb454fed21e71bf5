/** Goal: a container finds itself by the names that docker gives it. How: hostname and domain, and what /etc/hosts says. */
import { expect, test } from "vitest";
import { hostNames } from "./etc-files.ts";

test.each([
  ["web", "", "web"],
  ["web", "example.org", "web.example.org web"],
  ["web.example.org", "", "web.example.org web"],
])("%s in the domain %j", (hostname, domain, names) => {
  expect(hostNames(hostname, domain)).toBe(names);
});
