/** The routes that a node has received from the leader. */
import { X509Certificate } from "node:crypto";
import type { HttpAssignment, ProxyHost, ProxyService, ProxySettings } from "../../../wire/http.ts";
import type { RouteTable } from "./plan.ts";

export class RouteStore {
  #settings: ProxySettings | null = null;
  readonly #hosts = new Map<string, ProxyHost>();
  /** By host name, the certificates that stay in service because their successors are not valid. */
  readonly #keptPems = new Map<string, string>();
  readonly #services = new Map<string, ProxyService>();

  /** Null until the leader has sent the routes. */
  get table(): RouteTable | null {
    const settings = this.#settings;
    return settings && { settings, hosts: this.#getServedHosts(), services: this.#services };
  }

  /** `now` is this node's wall-clock time. */
  receive(assignment: HttpAssignment, now: number): void {
    const kept = assignment.hosts.flatMap(({ name, pem }) => {
      const served = this.#keptPems.get(name) ?? this.#hosts.get(name)?.pem ?? null;
      return served !== null && isPreferred(served, pem, now) ? { name, served } : [];
    });
    if (assignment.isComplete) this.clear();
    for (const { name } of assignment.hosts) this.#keptPems.delete(name);
    for (const name of assignment.removedHosts) this.#keptPems.delete(name);
    for (const { name, served } of kept) this.#keptPems.set(name, served);
    this.#settings = assignment.settings;
    for (const name of assignment.removedHosts) this.#hosts.delete(name);
    for (const id of assignment.removedServices) this.#services.delete(id);
    for (const host of assignment.hosts) this.#hosts.set(host.name, host);
    for (const service of assignment.services) this.#services.set(service.id, service);
  }

  /** Gives up the kept certificates that are no longer better. Returns true if there were any. */
  releaseCertificates(now: number): boolean {
    const count = this.#keptPems.size;
    for (const [name, pem] of this.#keptPems) {
      if (!isPreferred(pem, this.#hosts.get(name)?.pem ?? null, now)) this.#keptPems.delete(name);
    }
    return this.#keptPems.size < count;
  }

  clear(): void {
    this.#keptPems.clear();
    this.#settings = null;
    this.#hosts.clear();
    this.#services.clear();
  }

  /** The settings come last, so that records without them are known to be incomplete. */
  toRecords(): Map<string, unknown> {
    const records = new Map<string, unknown>();
    for (const [id, service] of this.#services) records.set(`service/${id}`, service);
    for (const [name, host] of this.#hosts) records.set(`host/${name}`, host);
    for (const [name, pem] of this.#keptPems) records.set(`kept-certificate/${name}`, pem);
    return this.#settings === null ? records : records.set("settings", this.#settings);
  }

  restore(records: ReadonlyMap<string, unknown>): void {
    this.#settings = (records.get("settings") as ProxySettings | undefined) ?? null;
    for (const [key, value] of records) {
      const [kind, name = ""] = key.split("/");
      if (kind === "host") this.#hosts.set(name, value as ProxyHost);
      if (kind === "service") this.#services.set(name, value as ProxyService);
      if (kind === "kept-certificate") this.#keptPems.set(name, value as string);
    }
  }

  #getServedHosts(): ReadonlyMap<string, ProxyHost> {
    if (this.#keptPems.size === 0) return this.#hosts;
    const hosts = new Map(this.#hosts);
    for (const [name, pem] of this.#keptPems) {
      const host = hosts.get(name);
      if (host !== undefined) hosts.set(name, { ...host, pem });
    }
    return hosts;
  }
}

/** Returns true if clients accept the `served` certificate, but would refuse the `received` one. */
function isPreferred(served: string, received: string | null, now: number): boolean {
  if (received === null || received === served) return false;
  return isValid(received, now) === false && isValid(served, now) === true;
}

/** Returns null for a certificate that cannot be read, which HAProxy reports. */
function isValid(pem: string, now: number): boolean | null {
  try {
    const { validFrom, validTo } = new X509Certificate(pem);
    return Date.parse(validFrom) <= now && now < Date.parse(validTo);
  } catch {
    return null;
  }
}
