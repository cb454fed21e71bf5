import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { type NodeReply, toWarning } from "../model/messages.ts";
import { receiveMasked } from "./masked-builder.ts";

test("the manager masks a secret in the output, the notices and the error of a node", async () => {
  const sent: NodeReply[] = [
    { type: "output", text: "=> RUN\n", step: "RUN" },
    { type: "output", text: "+ T=BUILDSE" },
    toWarning("BUILDSECRET777 is odd"),
    { type: "output", text: "CRET777\nBUILD" },
    { type: "failed", code: "invalid", message: "invalid variable T=BUILDSECRET777" },
  ];
  const builder = { receiveMessage: async () => present(sent.shift(), "a message is left") };
  const received: NodeReply[] = [];
  for await (const message of receiveMasked(builder, {
    secrets: { t: btoa("BUILDSECRET777\n") },
  })) {
    received.push(message);
    if (message.type === "failed") break;
  }
  expect(received).toEqual([
    { type: "output", text: "=> RUN\n", step: "RUN" },
    { type: "output", text: "+ T=" },
    toWarning("*** is odd"),
    { type: "output", text: "***\n" },
    { type: "output", text: "BUILD" },
    { type: "failed", code: "invalid", message: "invalid variable T=***" },
  ]);
});
