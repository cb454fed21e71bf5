/** Masks the secrets of a job in what its node reports. A node of an earlier release does not. */
import { MaskedStream, SecretValues } from "../../../lib/secret-mask.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import type { BuildJob, NodeReply } from "../model/messages.ts";
import type { NodeChannel } from "./holders.ts";

/** Yields the node's messages until the caller stops, or the connection fails. */
export async function* receiveMasked(
  builder: Pick<NodeChannel, "receiveMessage">,
  { secrets }: Pick<BuildJob, "secrets">,
): AsyncGenerator<NodeReply, never> {
  const values = new SecretValues();
  for (const secret of Object.values(secrets))
    await runInSlices(values.add(Buffer.from(secret, "base64")));
  const output = new MaskedStream(values);
  for (;;) {
    const message = await builder.receiveMessage();
    const isCommandOutput =
      message.type === "output" && message.step === undefined && !message.isCached;
    const endsCommand = ["output", "failed", "built"].includes(message.type);
    const text = isCommandOutput ? output.push(message.text) : endsCommand ? output.end() : "";
    if (text !== "") yield { type: "output", text };
    if (!isCommandOutput) yield maskMessage(message, values);
  }
}

function maskMessage(message: NodeReply, values: SecretValues): NodeReply {
  if (message.type === "failed") return { ...message, message: values.mask(message.message) };
  if (message.type === "output") {
    const { text, step } = message;
    return { ...message, text: values.mask(text), ...(step && { step: values.mask(step) }) };
  }
  if (message.type !== "notice") return message;
  const { text, warning } = message;
  return { ...message, text: values.mask(text), ...(warning && { warning: values.mask(warning) }) };
}
