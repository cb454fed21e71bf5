import { expect, test } from "vitest";
import type { Cli } from "../../../cli/cli.ts";
import { rebootNode, showReboots } from "./reboot.ts";

test("after Ctrl-C, the advised command shows that the reboot continues", async () => {
  const [abort, reboot] = [new AbortController(), { ID: "r", Hostname: "w1", State: "rebooting" }];
  let output = "";
  const out = {
    write(text: string) {
      output += text;
      if (text.includes("waiting")) abort.abort();
    },
  };
  const unversionedJson = async (method: string) =>
    method === "POST" ? reboot : { Window: "", Current: reboot, Pending: [] };
  const fields = { out, err: out, signal: abort.signal, now: () => 0 };
  const cli = { ...fields, engine: () => ({ unversionedJson }) } as unknown as Cli;

  await expect(rebootNode(cli, "w1", { isForced: false, isDetached: false })).rejects.toThrow(
    "aborted",
  );
  expect(output).toContain('The reboot continues. See "shoal node reboot --status".');
  expect(await showReboots({ ...cli, signal: new AbortController().signal })).toBe(0);
  expect(output).toContain("w1 is rebooting.");
});
