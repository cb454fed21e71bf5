import { expect, test } from "vitest";
import { stackLabel } from "../../access/model/user.ts";
import { type Deletion, judgeVolume } from "./orders.ts";

const own = { name: "st_data", labels: { [stackLabel]: "st" } };

test.each<[string, Deletion["volumes"], object, string]>([
  ["the lifetime has created", "marked", { lifetimeId: "id" }, "delete"],
  ["an earlier or a permanent stack has created", "marked", {}, "spare"],
  ["another lifetime has created", "marked", { lifetimeId: "other" }, "spare"],
  ["another service uses", "marked", { lifetimeId: "id", name: "st_used" }, "ignore"],
  ["the stack owns", "owned", {}, "delete"],
  ["is a copy of the stack's managed one", "owned", { copyId: "copy" }, "delete"],
  ["is a copy of a later managed one", "owned", { copyId: "later" }, "ignore"],
  ["is named outside the stack", "owned", { name: "shop_db" }, "ignore"],
  ["a user has created", "owned", { labels: {} }, "ignore"],
  ["a stack with a longer name owns", "owned", { name: "st_eu_data", stack: "st_eu" }, "ignore"],
  ["a stack without services has left", "none", {}, "ignore"],
])("a volume that %s, under an order for the %s volumes", (_case, volumes, fields, verdict) => {
  const deletion = { volumes, copyIds: ["copy"], keptVolumes: ["st_used"] };
  const order = { lifetimeId: "id", stack: "st", deletion };
  expect(judgeVolume(order, { ...own, ...fields })).toBe(verdict);
});
