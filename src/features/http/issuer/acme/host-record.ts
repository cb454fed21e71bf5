/** Reads and writes the row of one host during work that lasts longer than a version of the row. */
import { updateRow } from "../../../../store/actions.ts";
import type { Action } from "../../../../store/types.ts";
import type { HttpHost, Issuance } from "../../model/host.ts";
import type { Revocation } from "../../model/revocation.ts";
import type { IssuerContext } from "../context.ts";
import { noIssuance } from "../decisions/attempts.ts";
import type { HostChanges } from "../decisions/renewal.ts";

/** Ends work that the host no longer needs. */
export class Superseded extends Error {}

export class HostRecord {
  readonly name: string;
  readonly #context: IssuerContext;
  readonly #id: string;
  readonly #isWanted: (host: HttpHost) => boolean;

  constructor(context: IssuerContext, host: HttpHost, isWanted: (host: HttpHost) => boolean) {
    this.name = host.name;
    this.#context = context;
    this.#id = host.id;
    this.#isWanted = isWanted;
  }

  /** Throws if the work must end. */
  read(): HttpHost {
    const host = this.#find();
    if (!this.#isWanted(host)) throw new Superseded();
    return host;
  }

  get issuance(): Issuance {
    return this.#find().issuance ?? noIssuance;
  }

  get revocations(): readonly Revocation[] {
    return this.#find().revocations ?? [];
  }

  /** Records what has happened, even if the host no longer needs it, because limits still count it. */
  async save(change: (issuance: Issuance) => HostChanges): Promise<void> {
    while (!(await this.#context.write([this.#update(change(this.issuance))]))) {}
  }

  async patch(fields: Partial<Issuance>): Promise<void> {
    await this.save((issuance) => ({ issuance: { ...issuance, ...fields } }));
  }

  /** Resolves to false if one of the rows has changed. */
  patchWith(fields: Partial<Issuance>, action: Action): Promise<boolean> {
    const issuance = { ...this.issuance, ...fields };
    return this.#context.write([this.#update({ issuance }), action]);
  }

  #update(changes: HostChanges): Action {
    return updateRow("httpHosts", this.#find(), changes);
  }

  #find(): HttpHost {
    this.#context.signal.throwIfAborted();
    const host = this.#context.store.view().table("httpHosts").get(this.#id);
    if (host === undefined) throw new Superseded();
    return host;
  }
}
