/** Delivers a message over SMTP. */
import { once } from "node:events";
import { connect } from "node:net";
import { createTransport } from "nodemailer";
import { abortable } from "../../../../lib/abortable.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import {
  forbiddenAddressText,
  getHostname,
  isForbiddenAddress,
  readCredentials,
} from "../../model/address.ts";
import { formatMail, formatSubject } from "../../model/formats.ts";
import { mailConfirmationMs, receiverListMax } from "../../model/limits.ts";
import { RefusalError, type RefusalKind } from "../../model/refusal.ts";
import type { Delivery } from "../context.ts";
import { guardLookup, type TlsOptions } from "./connections.ts";

const submissionPort = 587;
const submissionTlsPort = 465;

/** A user waits for the result of a test. */
const testConfirmationMsMax = 60_000;
/** A dialogue has one step for each recipient, and a few more. */
const stepsMax = receiverListMax + 20;

export interface MailLimits {
  /** The time for the connection, and for the reply to each command. */
  readonly stepMs: number;
  /** The time for the reply to the end of the message. */
  readonly confirmationMs: number;
}

export async function sendMail(
  delivery: Delivery,
  tls: TlsOptions,
  limits: MailLimits,
): Promise<void> {
  const abort = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  let stepCount = 0;
  const expect = (what: string, limitMs: number) => {
    if (++stepCount > stepsMax) return;
    clearTimeout(timer);
    const error = new Error(`it did not ${what} within ${limitMs / 1_000} s`);
    timer = setTimeout(() => abort.abort(error), limitMs);
  };
  const isTest = delivery.message.kind === "test";
  const confirmationMs = Math.min(limits.confirmationMs, isTest ? testConfirmationMsMax : Infinity);
  // The library reports the progress of the dialogue only to its logger.
  const follow = ({ tnx }: { readonly tnx?: string }) => {
    if (tnx === "server") expect("answer", limits.stepMs);
    if (tnx === "message") expect("confirm the message", confirmationMs);
  };
  expect("answer", limits.stepMs);
  try {
    await abortable(converse(delivery, tls, follow, abort.signal), abort.signal);
  } catch (error) {
    throw abort.signal.aborted ? abort.signal.reason : error;
  } finally {
    stepCount = stepsMax;
    clearTimeout(timer);
  }
}

async function converse(
  { receiver: { spec }, url, message }: Delivery,
  tls: TlsOptions,
  follow: (event: { readonly tnx?: string }) => void,
  signal: AbortSignal,
): Promise<void> {
  const host = getHostname(url);
  const secure = url.protocol === "smtps:";
  const port = Number(url.port || (secure ? submissionTlsPort : submissionPort));
  const auth = readCredentials(url);
  const isPlain = url.search !== "";
  const domain = spec.from.slice(spec.from.indexOf("@") + 1);
  // The socket is opened here, so that the time limits also end a server that trickles bytes.
  const connection = connect({ host, port, lookup: guardLookup(), signal });
  connection.on("error", () => {});
  try {
    await once(connection, "connect");
    // URL does not normalize the numeric addresses of this scheme.
    if (isForbiddenAddress(connection.remoteAddress ?? "")) throw new Error(forbiddenAddressText);
    const ignore = () => {};
    const transport = createTransport({
      host,
      port,
      secure,
      connection,
      tls,
      // Without a name, a host that has no domain greets as [127.0.0.1], which relays refuse.
      name: domain,
      ...(auth && { auth }),
      // A password is never sent in plain text, unless the URL asks for that.
      requireTLS: auth !== null && !isPlain,
      ignoreTLS: isPlain,
      disableFileAccess: true,
      disableUrlAccess: true,
      // The limits of the steps come first.
      greetingTimeout: 2 * mailConfirmationMs,
      connectionTimeout: 2 * mailConfirmationMs,
      socketTimeout: 2 * mailConfirmationMs,
      transactionLog: true,
      logger: {
        debug: follow,
        info: follow,
        trace: ignore,
        warn: ignore,
        error: ignore,
        fatal: ignore,
      },
    });
    const { rejected = [] } = await transport
      .sendMail({
        from: spec.from,
        to: [...spec.to],
        subject: formatSubject(message, spec.title),
        text: formatMail(message),
        messageId: `<${message.id}@${domain}>`,
        headers: { "Auto-Submitted": "auto-generated" },
      })
      .catch((error: unknown) => {
        throw new RefusalError(
          classifyMailError(error as MailError),
          describeMailError(error as MailError),
        );
      });
    // Repeating an alert would flood the other recipients, so only a test fails.
    if (rejected.length > 0 && message.kind === "test") {
      throw new Error(`the mail server refused the recipients ${rejected.join(", ")}`);
    }
  } finally {
    connection.destroy();
  }
}

interface MailError {
  readonly code?: string;
  readonly response?: string;
  readonly responseCode?: number;
  /** The SMTP command that failed, or "CONN" outside of a command. */
  readonly command?: string;
}

function classifyMailError({ code, responseCode }: MailError): RefusalKind {
  if (responseCode !== undefined && responseCode < 500) return "temporary";
  if (code === "EAUTH") return "login";
  if (code === "EMESSAGE") return "content";
  return responseCode === undefined ? "temporary" : "address";
}

/** The server's own words are left out, because the address may lead to any service. */
function describeMailError(error: MailError): string {
  const { code, responseCode, response, command = "CONN" } = error;
  const step = command === "CONN" ? "" : ` in reply to ${command}`;
  const reply = responseCode === undefined ? "" : ` with the code ${responseCode}${step}`;
  if (code === "EAUTH") return `the mail server refused the user name or password${reply}`;
  if (code === "EENVELOPE") return `the mail server refused the sender or the recipients${reply}`;
  if (code === "ETLS" && responseCode !== undefined) {
    return "the mail server does not offer TLS; to send the password in plain text, add ?tls=off to the URL";
  }
  if (response === undefined) return errorMessage(error);
  if (reply === "") return "the server does not speak SMTP";
  return `the mail server refused the ${code === "EMESSAGE" ? "message" : "connection"}${reply}`;
}
