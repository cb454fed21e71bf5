import { expect, test } from "vitest";
import * as mention from "./mentions.ts";

const isHidden = (_kind: string, reference: string) => reference === "secret_db";

test.each<[string, (name: string) => string]>([
  ["byObject", (name) => mention.byObject("network", name)],
  ["byServiceWithId", (name) => mention.byServiceWithId(name, `${name}1d`)],
  ["ofService", mention.ofService],
  ["theFollowingServices", (name) => mention.theFollowingServices(["shop_web", name])],
  ["waitForEachOther", (name) => mention.waitForEachOther(["shop_web", name, "shop_web"])],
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
