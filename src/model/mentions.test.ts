import { expect, test } from "vitest";
import { command, named, say } from "../lib/advice.ts";
import * as mention from "./mentions.ts";

const isHidden = (_kind: string, reference: string) => reference === "secret_db";

test.each<[string, (name: string) => string]>([
  ["byObject", (name) => mention.byObject("network", name).text],
  ["byServiceWithId", (name) => mention.byServiceWithId(name, `${name}1d`).text],
  ["ofService", mention.ofService],
  ["theFollowingServices", (name) => mention.theFollowingServices(["shop_web", name]).text],
  ["waitForEachOther", (name) => mention.waitForEachOther(["shop_web", name, "shop_web"]).text],
  ["evictingTasks", (name) => mention.evictingTasks([`${name}.2`, "shop_web.1"])],
])("%s hides only a hidden name, in any sentence", (_, write) => {
  const sentence = (name: string) => `any words ${write(name)}; any more words`;
  expect(mention.hideMentions(sentence("secret_db"), isHidden)).not.toContain("secret_db");
  expect(mention.hideMentions(sentence("shop_db"), isHidden)).toBe(sentence("shop_db"));
});

test("the task for which another one made room is never named", () => {
  const text = `${mention.madeRoomFor("secret_db.1")}, whose priority is 5`;
  expect(mention.hideMentions(text, isHidden)).toBe(
    "made room for another task, whose priority is 5",
  );
});

test("advice hides the objects that it mentions, whatever its words are", () => {
  const [own, other] = [mention.mention("service", "shop_web"), mention.mention("service", "blog")];
  const advice = say`${other} stört ${own}; ${command("service rm", "blog")}, ${command("service ps", "shop_web")}, blog2`;
  const shown = mention.hideObjects(advice, (_kind, name) => name === "blog");
  expect(JSON.stringify(shown)).not.toMatch(/blog\b/);
  expect(shown.text).toMatch(/^\(another stack's\) stört shop_web; .*, blog2$/);
  expect(shown.actions.map(({ verb }) => verb)).toEqual(["service ps"]);
});

test("a name that the user has typed is not hidden, because that would show that it exists", () => {
  const advice = say`service ${named("service", "blog")} not found`;
  expect(mention.hideObjects(advice, () => true)).toEqual(advice);
});
