/** Keeps the swarm's ACME account registered, and the connection that matches the settings. */
import { SerialQueue } from "../../../../lib/serial-queue.ts";
import { getHttpState, writeHttpState } from "../../control/lookup.ts";
import type { AcmeAccount, AcmeSettings } from "../../model/settings.ts";
import { AcmeConnection, type ConnectionOptions } from "../adapters/acme-connection.ts";
import { getThumbprint } from "../adapters/acme-crypto.ts";
import { createKeyPem } from "../adapters/pem.ts";
import { AttemptError } from "../attempt-error.ts";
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
        if (registration?.directory === acme.directory && registration.email === acme.email) {
          return { connection, accountUrl: registration.url, thumbprint };
        }
        await this.#register(connection, acme, account);
      }
    });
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
    const { directory, email } = acme;
    const contact = email === null ? [] : [`mailto:${email}`];
    const payload = { termsOfServiceAgreed: true, ...(email !== null && { contact }) };
    try {
      const newAccount = await connection.getResourceUrl("newAccount");
      const { status, headers } = await connection.post(newAccount, payload, null);
      const url = headers["location"];
      if (!url) throw new AttemptError("outage", `${connection.host} has sent no account URL`);
      // The server knew the key, and so has ignored the address.
      if (status === 200) await connection.post(url, { contact }, url);
      await this.#save(account, { ...account, registration: { directory, email, url } });
    } catch (error) {
      if (!(error instanceof AttemptError && isDeactivation(error))) throw error;
      await this.#save(account, createAccount());
      throw new AttemptError("lost", error.message);
    }
  }

  /** Writes nothing if the account is no longer `before`. */
  async #save(before: AcmeAccount | null, account: AcmeAccount): Promise<void> {
    const view = this.#context.store.view();
    if (getHttpState(view).account?.keyPem !== before?.keyPem) return;
    await this.#context.write([writeHttpState(view, { account })]);
  }
}

function createAccount(): AcmeAccount {
  const keyPem = createKeyPem();
  return { keyPem, thumbprint: getThumbprint(keyPem), registration: null };
}

/** The key of a deactivated account can never be used again. */
function isDeactivation({ problem, message }: AttemptError): boolean {
  return problem.type === "unauthorized" && /deactivated/i.test(message);
}
