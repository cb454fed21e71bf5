import { expect, test } from "vitest";
import type { Container } from "../../../../model/container.ts";
import { refuseIfUsed } from "./volume-directory.ts";

const task = { name: "db.1.abc" } as Container;
const standalone = { name: "tool", host: {} } as Container;

test.for([
  [[task], /^task db\.1\.abc still uses the volume$/],
  [[task, standalone], /^container tool uses the volume; stop that container$/],
] as const)("a user is asked to stop only a standalone container (%#)", ([users, message]) => {
  expect(() => refuseIfUsed(users)).toThrow(message);
});
