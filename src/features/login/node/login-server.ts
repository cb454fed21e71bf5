/** Serves the requests that precede a login, on the listener for users and on the dashboard. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { readJsonBody } from "../../../api/request.ts";
import { readText } from "../../../io/http-client/read.ts";
import { command, say } from "../../../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { getHost, joinAddress, unmapIpv4Address } from "../../../lib/host-port.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { listTrustedAuthorities } from "../../access/model/user.ts";
import { findLoginOrigin } from "../control/origins.ts";
import { getAudience, tokenBytesMax } from "../model/login.ts";
import { type CertificateRequestJson, type LoginInfo, loginPaths } from "../model/protocol.ts";
import { LoginRefusal } from "../model/refusal.ts";
import { siteLoginPath } from "../model/site-login.ts";
import { type Attempt, Attempts, getStatus } from "./attempts.ts";
import { Browser } from "./browser.ts";
import { requestCertificate } from "./certificates.ts";
import type { LoginContext } from "./context.ts";
import {
  type CreateLink,
  confirmLogin,
  finishLogin,
  listPeopleIssuers,
  startLogin,
} from "./people.ts";
import { handleSiteRequest } from "./sites.ts";
import type { Step } from "./step.ts";

/** A token that is too long is still read, so that its refusal can say so. */
const bodyBytesMax = 4 * tokenBytesMax;
const bodyMs = 30_000;

export class LoginServer {
  readonly #context: LoginContext;
  readonly #attempts: Attempts;

  constructor(context: LoginContext) {
    this.#context = context;
    this.#attempts = new Attempts(context);
  }

  /** Handles the requests of `shoal login` on the listener for users. Returns false for any other. */
  handleClient(request: IncomingMessage, response: ServerResponse): boolean {
    if (this.handleInfo(request, response)) return true;
    const description = describe(request);
    if (description !== `POST ${loginPaths.certificate}`) return false;
    const source = unmapIpv4Address(request.socket.remoteAddress);
    const attempt: Attempt = { source, request: description, target: { kind: "user", name: "" } };
    const issue = async () => {
      const body = readCertificateRequest(
        await withDeadline(request, readJsonBody(request.headers, request, bodyBytesMax)),
      );
      attempt.target = { kind: "user", name: body.User ?? "" };
      return await requestCertificate(this.#context, this.#attempts, attempt, body);
    };
    issue().then(
      (issued) => sendJson(response, issued === null ? 202 : 201, issued),
      (error: unknown) => sendError(response, this.#attempts.fail(attempt, error)),
    );
    return true;
  }

  /** Tells a client or the dashboard's page how to log in. Returns false for any other request. */
  handleInfo(request: IncomingMessage, response: ServerResponse): boolean {
    if (describe(request) !== `GET ${loginPaths.info}`) return false;
    this.#describeSwarm().then(
      (info) => sendJson(response, 200, info),
      (error: unknown) => sendError(response, error),
    );
    return true;
  }

  /**
   * Handles the pages of a login, which the proxies relay from the dashboard's host name and from
   * protected sites. Returns false for any other request.
   */
  handleBrowser(
    request: IncomingMessage,
    response: ServerResponse,
    source: string,
    createLink: CreateLink,
  ): boolean {
    const description = describe(request);
    const handle = findHandler(request, description, createLink);
    if (handle === null) return this.handleInfo(request, response);
    const step: Step = {
      context: this.#context,
      attempts: this.#attempts,
      attempt: { source, request: description, target: { kind: "dashboard", name: "" } },
      browser: new Browser(request, response),
    };
    handle(step).catch((error: unknown) => {
      const shown = this.#attempts.fail(step.attempt, error);
      if (response.headersSent) return void response.destroy();
      const status = getStatus(shown);
      const reason = toMessage(shown).replace(/^login refused: /, "");
      const { retryUrl = "/", otherAccountUrl } = step;
      const isUnwelcome = error instanceof LoginRefusal && error.identity !== null;
      const page = {
        title: status === 401 ? "Login refused" : "Login failed",
        paragraphs: [`${reason.replace(/^(?!https:)./, (first) => first.toUpperCase())}.`],
        links: [
          { text: "Try again", href: retryUrl },
          ...(isUnwelcome && otherAccountUrl
            ? [{ text: "Use another account", href: otherAccountUrl }]
            : []),
        ],
      };
      // A browser expects a challenge with status 401.
      step.browser.show(page, status === 401 ? 403 : status);
    });
    return true;
  }

  async #describeSwarm(): Promise<LoginInfo> {
    const { localView, listener } = this.#context;
    if (localView().table("issuers").size === 0) {
      throw failure(
        "failed-precondition",
        say`this swarm has no issuer to log in with; an admin can add one with ${command("issuer add", null, { rest: [{ placeholder: "NAME" }, { placeholder: "URL" }] })}`,
      );
    }
    const own = await listener.requireAddress().catch(() => null);
    const view = localView();
    const { id, userAuthority } = requireCluster(view);
    const managers = [...view.table("nodes").by("manager", "yes")].map(({ manager }) =>
      getHost(manager?.address ?? ""),
    );
    const hosts = new Set([...(userAuthority?.hosts ?? []), own?.host ?? "", ...managers]);
    const origin = findLoginOrigin(view);
    return {
      Audience: getAudience(id),
      Authorities: (userAuthority ? listTrustedAuthorities(userAuthority) : []).map(
        ({ certificatePem }) => certificatePem,
      ),
      Addresses: own === null ? [] : [...hosts].map((host) => joinAddress(host, own.port)),
      Issuers: listPeopleIssuers(view).map(({ spec }) => spec.name),
      URL: origin && `${origin}${loginPaths.start}`,
    };
  }
}

function findHandler(
  request: IncomingMessage,
  description: string,
  createLink: CreateLink,
): ((step: Step) => Promise<void>) | null {
  // Nothing else of the dashboard may answer under the name of a site, whatever the method.
  if (description.endsWith(` ${siteLoginPath}`)) return handleSiteRequest;
  switch (description) {
    case `GET ${loginPaths.start}`:
      return startLogin;
    case `GET ${loginPaths.callback}`:
      return (step) => finishLogin(step, createLink);
    case `POST ${loginPaths.confirm}`:
      return async (step) => {
        const form = await withDeadline(
          request,
          readText(request, bodyBytesMax, "reading the form"),
        );
        await confirmLogin(step, new URLSearchParams(form).get("choice") ?? "", createLink);
      };
    default:
      return null;
  }
}

function describe({ method, url = "" }: IncomingMessage): string {
  return `${method} ${url.split("?", 1)[0]}`;
}

/** The API lets an upload take any time, but a stranger must not hold a connection. */
async function withDeadline<T>(request: IncomingMessage, reading: Promise<T>): Promise<T> {
  const timer = setTimeout(() => request.destroy(), bodyMs);
  try {
    return await reading;
  } catch (error) {
    throw error instanceof ShoalError ? error : failure("invalid", "the request is incomplete");
  } finally {
    clearTimeout(timer);
  }
}

function readCertificateRequest(body: unknown): CertificateRequestJson {
  const fields = GoJsonReader.root(body, "login", "CertificateRequest");
  const [Token, User] = [fields.textOrNull("Token"), fields.text("User")];
  const required = { CSR: fields.text("CSR"), Host: fields.text("Host") };
  fields.rejectUnknownFields();
  return { ...required, ...(Token !== null && { Token }), ...(User !== "" && { User }) };
}

function toMessage(error: unknown): string {
  return error instanceof ShoalError
    ? errorMessage(error)
    : "an internal error occurred; see the daemon's log";
}

function sendError(response: ServerResponse, error: unknown): void {
  sendJson(response, getStatus(error), { message: toMessage(error) });
}

function sendJson(response: ServerResponse, status: number, body: object | null): void {
  response.writeHead(status, { "content-type": "application/json", "cache-control": "no-store" });
  response.end(body === null ? undefined : `${JSON.stringify(body)}\n`);
}
