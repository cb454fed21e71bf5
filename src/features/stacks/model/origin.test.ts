import { expect, test } from "vitest";
import { normalizeRemote } from "./origin.ts";

test.each([
  ["https://git.test/team/shop.git", "git.test/team/shop"],
  ["https://token@Git.test:8443/team/shop/", "git.test/team/shop"],
  ["https://ann:p@s/s@git.test/team/shop?token=secret", "git.test/team/shop"],
  ["git@git.test:team/shop.git", "git.test/team/shop"],
  ["git.test:/team/shop", "git.test/team/shop"],
  ["ssh://git@ssh.git.test:443/team/shop.git", "git.test/team/shop"],
  ["git@ssh.git.test:v3/org/team/shop", "git.test/org/team/shop"],
  ["https://org@git.test/org/team/_git/shop", "git.test/org/team/shop"],
  ["file:///srv/shop.git", "/srv/shop"],
  ["/srv/shop/.git", "/srv/shop"],
])("the remote %s is %s", (url, expected) => {
  expect(normalizeRemote(url)).toBe(expected);
});
