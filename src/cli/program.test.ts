/** Checks that commands are loaded on demand. */
import { expect, test } from "vitest";
import { commandModules } from "./program.ts";

test.each(commandModules)("the module of $names has exactly these commands", async (module) => {
  expect((await module.load()).map(({ name }) => name)).toEqual(module.names);
});
