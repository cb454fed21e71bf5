/** Adds certificates to a running worker and removes them, one by one, so that none can harm another. */
import * as api from "../commands.ts";
import { certificateList } from "../config.ts";
import type { ProxyPlan } from "../plan.ts";
import { noAnswer, type Worker, type Workers } from "./workers.ts";

export class WorkerCertificates {
  readonly #workers: Workers;
  /** The certificates of the current process. Null means that they must be read again. */
  #known: { readonly pid: number; readonly files: Set<string> } | null = null;
  /** The reasons why HAProxy refused certificates, by file. */
  readonly #refusals = new Map<string, string>();

  constructor(workers: Workers) {
    this.#workers = workers;
  }

  /** Must be called for a new container, whose processes can have the IDs of the last one's. */
  forget(): void {
    this.#known = null;
  }

  /** Returns the files of the certificates that the worker has accepted. */
  async list(worker: Worker): Promise<Set<string>> {
    if (this.#known?.pid !== worker.pid) {
      const output = await this.#workers.send(worker, `show ssl crt-list ${certificateList}`);
      if (!output.includes(certificateList)) throw noAnswer();
      this.#known = { pid: worker.pid, files: api.parseCertificateFiles(output) };
    }
    return this.#known.files;
  }

  /** Returns the reason why a certificate was refused, or null. */
  async apply(worker: Worker, { certificates }: ProxyPlan): Promise<string | null> {
    const files = await this.list(worker);
    this.#known = null;
    for (const file of this.#refusals.keys())
      if (!certificates.has(file)) this.#refusals.delete(file);
    for (const [file, { name, pem }] of certificates) {
      if (files.has(file) || this.#refusals.has(file)) continue;
      // An interrupted attempt leaves an empty certificate of this name.
      const add = () => this.#add(worker, file, name, pem ?? "");
      const refusal = (await add()) && (await add());
      if (refusal === null) files.add(file);
      else this.#refusals.set(file, `HAProxy refused the certificate of ${name}: ${refusal}`);
    }
    // The file of an earlier certificate does not tell its host, so all stay while one is refused.
    for (const file of this.#refusals.size === 0 ? files : []) {
      if (certificates.has(file)) continue;
      await this.#workers.send(worker, api.removeCertificateCommand(file));
      files.delete(file);
    }
    this.#known = { pid: worker.pid, files };
    return [...this.#refusals.values()][0] ?? null;
  }

  async #add(worker: Worker, file: string, host: string, pem: string): Promise<string | null> {
    for (const [command, confirmation] of api.addCertificateCommands(file, host, pem)) {
      const output = await this.#workers.send(worker, command);
      if (output.includes(confirmation)) continue;
      if (output.trim() === "") throw noAnswer();
      await this.#workers.send(worker, api.removeCertificateCommand(file));
      return output.trim().replace(/\s+/g, " ").slice(0, 200);
    }
    return null;
  }
}
