import { expect, test } from "vitest";
import { defaultBridgeSettings } from "../overlay-net/plan/bridge-settings.ts";
import { checkHostSettings } from "./host-settings.ts";

test.each([
  [null, null, null],
  [null, "none", null],
  ["no-such-user", null, expect.stringContaining("no entry in /etc/passwd")],
  [null, "no-such-bridge", expect.stringContaining("must be created manually")],
  [null, "lo", expect.stringContaining("not a bridge")],
])("userns-remap %s and bridge %s", async (usernsRemap, device, expected) => {
  const bridge = { ...defaultBridgeSettings, device };
  expect(await checkHostSettings({ usernsRemap, bridge })).toEqual(expected);
});
