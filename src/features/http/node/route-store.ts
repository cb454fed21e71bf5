/** The routes that a node has received from the leader. */
import type { HttpAssignment, ProxyHost, ProxyService, ProxySettings } from "../../../wire/http.ts";
import type { RouteTable } from "./plan.ts";

export class RouteStore {
  #settings: ProxySettings | null = null;
  readonly #hosts = new Map<string, ProxyHost>();
  readonly #services = new Map<string, ProxyService>();

  /** Null until the leader has sent the routes. */
  get table(): RouteTable | null {
    const settings = this.#settings;
    return settings && { settings, hosts: this.#hosts, services: this.#services };
  }

  receive(assignment: HttpAssignment): void {
    if (assignment.isComplete) this.clear();
    this.#settings = assignment.settings;
    for (const name of assignment.removedHosts) this.#hosts.delete(name);
    for (const id of assignment.removedServices) this.#services.delete(id);
    for (const host of assignment.hosts) this.#hosts.set(host.name, host);
    for (const service of assignment.services) this.#services.set(service.id, service);
  }

  clear(): void {
    this.#settings = null;
    this.#hosts.clear();
    this.#services.clear();
  }

  /** The settings come last, so that records without them are known to be incomplete. */
  toRecords(): Map<string, unknown> {
    const records = new Map<string, unknown>();
    for (const [id, service] of this.#services) records.set(`service/${id}`, service);
    for (const [name, host] of this.#hosts) records.set(`host/${name}`, host);
    return this.#settings === null ? records : records.set("settings", this.#settings);
  }

  restore(records: ReadonlyMap<string, unknown>): void {
    this.#settings = (records.get("settings") as ProxySettings | undefined) ?? null;
    for (const [key, value] of records) {
      const [kind, name = ""] = key.split("/");
      if (kind === "host") this.#hosts.set(name, value as ProxyHost);
      if (kind === "service") this.#services.set(name, value as ProxyService);
    }
  }
}
