/** Keeps the swarm's ACME account registered, and the connection that matches the settings. */
import { errorMessage } from "../../../../lib/errors.ts";
import { SerialQueue } from "../../../../lib/serial-queue.ts";
import { getHttpState, writeHttpState } from "../../control/lookup.ts";
import type { AcmeAccount, AcmeSettings } from "../../model/settings.ts";
import { AcmeConnection, type ConnectionOptions } from "../adapters/acme-connection.ts";
import { getThumbprint, signBinding } from "../adapters/acme-crypto.ts";
import { createKeyPem } from "../adapters/pem.ts";
import { AttemptError, isFinalAnswer } from "../attempt-error.ts";
import type { IssuerContext } from "../context.ts";

export interface Session {
  readonly connection: AcmeConnection;
  readonly accountUrl: string;
  readonly thumbprint: string;
}

export class AccountKeeper {
  readonly #context: IssuerContext;
  readonly #options: ConnectionOptions;
  readonly #queue = new SerialQueue();
  #current: { readonly key: string; readonly connection: AcmeConnection } | null = null;

  constructor(context: IssuerContext, openTransport: ConnectionOptions["openTransport"]) {
    this.#context = context;
    this.#options = { openTransport, clock: context.clock, signal: context.signal };
    context.signal.addEventListener("abort", () => void this.#current?.connection.close());
  }

  /** Returns null before the account has a key. */
  connect(): AcmeConnection | null {
    const { settings, account } = getHttpState(this.#context.store.view());
    return account && this.#connect(settings.acme, account);
  }

  /** Creates the key, registers it and updates its address, as far as that is needed. */
  open(): Promise<Session> {
    return this.#queue.run(async () => {
      for (;;) {
        const { settings, account } = getHttpState(this.#context.store.view());
        if (account === null) {
          await this.#save(null, createAccount());
          continue;
        }
        const { acme } = settings;
        const { registration, thumbprint } = account;
        const connection = this.#connect(acme, account);
        connection.checkAvailability();
        const isKnown = registration?.directory === acme.directory;
        if (isKnown && acme.binding !== undefined && acme.binding.keyId !== registration.keyId) {
          await this.#rebind(acme, account);
        } else if (isKnown && registration.email === acme.email) {
          return { connection, accountUrl: registration.url, thumbprint };
        } else await this.#register(connection, acme, account);
      }
    });
  }

  /** Runs `work` on a connection of its own, which signs with another key than the account's. */
  async withKey<T>(
    acme: AcmeSettings,
    keyPem: string,
    work: (connection: AcmeConnection) => Promise<T>,
  ): Promise<T> {
    const connection = new AcmeConnection(acme, keyPem, this.#options);
    try {
      return await work(connection);
    } finally {
      await connection.close();
    }
  }

  /** Makes the next session register the key again, which shows whether the account still exists. */
  async doubt(accountUrl: string): Promise<void> {
    const { account } = getHttpState(this.#context.store.view());
    if (account?.registration?.url !== accountUrl) return;
    await this.#save(account, { ...account, registration: null });
  }

  #connect(acme: AcmeSettings, { keyPem }: AcmeAccount): AcmeConnection {
    const key = [acme.directory, acme.caPem, keyPem].join("\n");
    if (this.#current?.key !== key) {
      void this.#current?.connection.close();
      this.#current = { key, connection: new AcmeConnection(acme, keyPem, this.#options) };
    }
    return this.#current.connection;
  }

  async #register(connection: AcmeConnection, acme: AcmeSettings, account: AcmeAccount) {
    try {
      const registration = await register(connection, acme, account.keyPem);
      await this.#save(account, { ...account, registration });
    } catch (error) {
      if (!(error instanceof AttemptError && isDeactivation(error))) throw error;
      await this.#save(account, createAccount());
      throw new AttemptError("lost", error.message);
    }
  }

  /** A server ignores the binding of a key that it knows. The old key stays if the new one is refused. */
  async #rebind(acme: AcmeSettings, before: AcmeAccount): Promise<void> {
    const account = createAccount();
    const registration = await this.withKey(acme, account.keyPem, (connection) =>
      register(connection, acme, account.keyPem),
    );
    await this.#save(before, { ...account, registration });
  }

  /** Writes nothing if the account is no longer `before`. */
  async #save(before: AcmeAccount | null, account: AcmeAccount): Promise<void> {
    const view = this.#context.store.view();
    if (getHttpState(view).account?.keyPem !== before?.keyPem) return;
    await this.#context.write([writeHttpState(view, { account })]);
  }
}

/** An address that the server refuses must not prevent certificates, so it is then left out. */
async function register(
  connection: AcmeConnection,
  acme: AcmeSettings,
  keyPem: string,
): Promise<AcmeAccount["registration"]> {
  const { directory, email, binding } = acme;
  const fields = { directory, email, ...(binding && { keyId: binding.keyId }) };
  try {
    return { ...fields, url: await requestAccount(connection, acme, keyPem) };
  } catch (error) {
    if (email === null || !isContactRefusal(error)) throw error;
    const url = await requestAccount(connection, { ...acme, email: null }, keyPem);
    return { ...fields, url, emailRefusal: errorMessage(error) };
  }
}

/** Returns the account's URL. A server that knows the key needs no binding, so the request is always sent. */
async function requestAccount(
  connection: AcmeConnection,
  { email, binding }: AcmeSettings,
  keyPem: string,
): Promise<string> {
  const newAccount = await connection.getResourceUrl("newAccount");
  const contact = email === null ? [] : [`mailto:${email}`];
  const payload = {
    termsOfServiceAgreed: true,
    ...(email !== null && { contact }),
    ...(binding && { externalAccountBinding: signBinding(binding, keyPem, newAccount) }),
  };
  const { status, headers } = await connection
    .post(newAccount, payload, null)
    .catch(async (error) => {
      throw await explainBinding(connection, error, binding);
    });
  const url = headers["location"];
  if (!url) throw new AttemptError("outage", `${connection.host} has sent no account URL`);
  // The server knew the key, and so has ignored the address.
  if (status === 200) await connection.post(url, { contact }, url);
  return url;
}

/** Adds advice to an error that a missing or wrong binding may have caused. */
async function explainBinding(
  connection: AcmeConnection,
  error: unknown,
  binding: AcmeSettings["binding"],
): Promise<unknown> {
  if (isContactRefusal(error) || !(error instanceof AttemptError && isFinalAnswer(error)))
    return error;
  const { kind, message, problem } = error;
  const command = "`shoal swarm update --acme-eab-kid ID --acme-eab-hmac-key-file FILE`";
  if (binding !== undefined) {
    const advice = `check the external account binding, which an admin sets with ${command}`;
    return new AttemptError(kind, `${message}; ${advice}`, problem);
  }
  const { externalAccountRequired } = Object((await connection.getDirectory())["meta"]);
  if (externalAccountRequired !== true && problem.type !== "externalAccountRequired") return error;
  const text = `${connection.host} requires external account binding (EAB); get a key ID and an HMAC key from the certificate authority, and have an admin run ${command}`;
  return isDeactivation(error) ? error : new AttemptError(kind, text, problem);
}

function isContactRefusal(error: unknown): boolean {
  const type = error instanceof AttemptError ? error.problem.type : "";
  return type === "invalidContact" || type === "unsupportedContact";
}

function createAccount(): AcmeAccount {
  const keyPem = createKeyPem();
  return { keyPem, thumbprint: getThumbprint(keyPem), registration: null };
}

/** The key of a deactivated account can never be used again. */
function isDeactivation({ problem, message }: AttemptError): boolean {
  return problem.type === "unauthorized" && /deactivated/i.test(message);
}
