import { expect, test } from "vitest";
import { markForbidden } from "../features/access/model/action-roles.ts";
import { command, mapText, quoteCommand, say } from "../lib/advice.ts";
import { listPageActions, splitAdvice } from "./page/advice-parts.ts";

const others = say`${command("service rollback", "web2")}, ${command("service rollback", "web", { flags: ["--to", "1"] })}`;
const advice = say`Read it with ${command("service logs", "web")}. Run ${command("service rollback", "web")}, ${others} or ${command("node ls")}, not "shoal service abort web".`;

test("the parts contain the commands, and lose no text", () => {
  const parts = splitAdvice(advice);
  expect(parts.map(({ action }) => action)).toEqual([...advice.actions, null]);
  const texts = parts.map(({ text, action }) => text + (action ? quoteCommand(action) : ""));
  expect(texts.join("")).toBe(advice.text);
});

test("the buttons are the actions on this service, whatever the text says", () => {
  const reworded = mapText(advice, () => "Anders gesagt.");
  expect(listPageActions(advice, "web")).toEqual(["logs", "rollback"]);
  expect(listPageActions(reworded, "web")).toEqual(["logs", "rollback"]);
  expect(splitAdvice(reworded)).toEqual([{ text: "Anders gesagt.", action: null }]);
});

test("a reader gets no button for a command that its role does not allow", () => {
  expect(listPageActions(markForbidden(advice, { role: "viewer" }), "web")).toEqual([]);
  expect(listPageActions(markForbidden(advice, { role: "operator" }), "web")).toHaveLength(2);
});
