import { expect, test } from "vitest";
import { splitAdvice } from "./page/advice-parts.ts";

test("finds the commands for this service, and loses no text", () => {
  const advice =
    'Read it with "docker service logs web". Run "docker service rollback web", "docker service rollback web2" or "shoal node ls", not "this".';
  const parts = splitAdvice(advice, "web");
  expect(parts.map(({ action }) => action)).toEqual(["logs", "rollback", null, null, null]);
  const texts = parts.map(({ text, verb, command }) => text + verb + (command && `"${command}"`));
  expect(texts.join("")).toBe(advice);
});
