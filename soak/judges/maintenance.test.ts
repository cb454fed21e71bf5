import { expect, test } from "vitest";
import { checkOneAtATime } from "./maintenance.ts";

test("the judge accepts one reboot, and absent nodes without a reboot", () => {
  expect(() => checkOneAtATime(["m1"], ["m1"])).not.toThrow();
  expect(() => checkOneAtATime([], ["m1", "w1"])).not.toThrow();
});

test("the judge fails on two reboots, and on a reboot beside an absent node", () => {
  expect(() => checkOneAtATime(["m1", "w1"], [])).toThrow("while another one is away");
  expect(() => checkOneAtATime(["m1"], ["w1"])).toThrow("while another one is away");
});
