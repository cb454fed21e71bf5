/** Delivers a message over SMTP. */
import { once } from "node:events";
import { connect } from "node:net";
import { createTransport } from "nodemailer";
import { errorMessage } from "../../../../lib/errors.ts";
import {
  forbiddenAddressText,
  getHostname,
  isForbiddenAddress,
  readCredentials,
} from "../../model/address.ts";
import { formatMail, formatSubject } from "../../model/formats.ts";
import type { Delivery } from "../context.ts";
import { guardLookup, type TlsOptions } from "./connections.ts";

const submissionPort = 587;
const submissionTlsPort = 465;

export async function sendMail(
  { receiver: { spec }, url, message }: Delivery,
  tls: TlsOptions,
  signal: AbortSignal,
): Promise<void> {
  const host = getHostname(url);
  const secure = url.protocol === "smtps:";
  const port = Number(url.port || (secure ? submissionTlsPort : submissionPort));
  const auth = readCredentials(url);
  const isPlain = url.search !== "";
  // The socket is opened here, so that the time limit also ends a server that trickles bytes.
  const connection = connect({ host, port, lookup: guardLookup(), signal });
  connection.on("error", () => {});
  try {
    await once(connection, "connect");
    // URL does not normalize the numeric addresses of this scheme.
    if (isForbiddenAddress(connection.remoteAddress ?? "")) throw new Error(forbiddenAddressText);
    const transport = createTransport({
      host,
      port,
      secure,
      connection,
      tls,
      ...(auth && { auth }),
      // A password is never sent in plain text, unless the URL asks for that.
      requireTLS: auth !== null && !isPlain,
      ignoreTLS: isPlain,
      disableFileAccess: true,
      disableUrlAccess: true,
    });
    const { rejected = [] } = await transport
      .sendMail({
        from: spec.from,
        to: [...spec.to],
        subject: formatSubject(message, spec.title),
        text: formatMail(message),
        messageId: `<${message.id}@${spec.from.slice(spec.from.indexOf("@") + 1)}>`,
        headers: { "Auto-Submitted": "auto-generated" },
      })
      .catch((error: unknown) => {
        throw new Error(describeMailError(error));
      });
    // Repeating an alert would flood the other recipients, so only a test fails.
    if (rejected.length > 0 && message.kind === "test") {
      throw new Error(`the mail server refused the recipients ${rejected.join(", ")}`);
    }
  } finally {
    connection.destroy();
  }
}

/** The server's own words are left out, because the address may lead to any service. */
function describeMailError(error: unknown): string {
  const { code, responseCode, response } = error as Record<string, string | number | undefined>;
  const reply = responseCode === undefined ? "" : ` with the code ${responseCode}`;
  if (code === "EAUTH") return `the mail server refused the user name or password${reply}`;
  if (code === "EENVELOPE") return `the mail server refused the sender or the recipients${reply}`;
  if (code === "ETLS" && responseCode !== undefined) {
    return "the mail server does not offer TLS; to send the password in plain text, add ?tls=off to the URL";
  }
  if (response === undefined) return errorMessage(error);
  return reply === ""
    ? "the server does not speak SMTP"
    : `the mail server refused the message${reply}`;
}
