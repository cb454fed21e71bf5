/** Judges the answers that clients get through the HTTP proxies while the operator works. */
import { BrokenPromise } from "../promises.ts";
import type { Page } from "../site.ts";
import { type Team, teams } from "../stack-file.ts";
import { type Service, type SwarmState, stackOf } from "../state.ts";

/** A host name and a path that a client requests. */
export interface Address {
  readonly stack: string;
  readonly host: string;
  readonly path: string;
}
export interface Route {
  readonly service: string;
  /** The start of the right answer, as `describePage` words it. */
  readonly answer: string;
}
export type Labeled = Pick<Service["Spec"], "Name" | "Labels">;

/** The application answers a path that ends with `/name` with its service and its release. */
function listAddresses({ stack, domain }: Team): readonly Address[] {
  return [
    { stack, host: domain, path: "/name" },
    { stack, host: domain, path: "/api/name" },
    { stack, host: `app.${domain}`, path: "/name" },
    { stack, host: `www.${domain}`, path: "/name" },
  ];
}
export const addresses: readonly Address[] = teams.flatMap(listAddresses);

export function describePage({ status, body, headers }: Page): string {
  return `${status} ${headers["location"] ?? body.trim()}`;
}

/**
 * Restates docs/reference/http.md: the longest path prefix serves a request. It returns two routes
 * if an automatic rollback has given a service a route that another one has by now.
 */
export function findRoutes(specs: readonly Labeled[], { host, path }: Address): readonly Route[] {
  const matches = specs.flatMap(({ Name: service, Labels = {} }) => {
    const routes = Labels["shoal.http"]?.split(",").map((text) => text.trim().split(":")[0]) ?? [];
    if (Labels["shoal.http.redirect"] === host) {
      const answer = `308 https://${routes[0]?.split("/")[0]}${path}`;
      return [{ service, answer, length: host.length }];
    }
    return routes
      .filter((route) => `${host}${path}`.startsWith(`${route}/`))
      .map((route = "") => ({ service, answer: `200 ${service} `, length: route.length }));
  });
  const longest = Math.max(...matches.map(({ length }) => length));
  return matches.filter(({ length }) => length === longest);
}

const listSpecs = (services: readonly Service[]) => services.map(({ Spec }) => Spec);
const isSame = (a: readonly Route[], b: Route) => JSON.stringify(a) === JSON.stringify([b]);

interface Failure {
  readonly address: Address;
  readonly route: Route;
  readonly text: string;
}

export class RouteJudge {
  /** The route that must serve each address, and the ID of its service. */
  readonly #covered = new Map<Address, { readonly route: Route; readonly id: string }>();
  #failures: Failure[] = [];
  #intrusion: string | null = null;
  /** The certificate of the swarm's authority for sites, once the operator has asked for it. */
  authority: string | null = null;
  /** The number of requests that were sent while their address was covered. */
  judgedCount = 0;

  get isEmpty(): boolean {
    return this.#covered.size === 0;
  }

  /** Call it before a request. It returns the function that takes the answer, or the error. */
  begin(address: Address, node: string): (answer: string) => void {
    const { route } = this.#covered.get(address) ?? {};
    return (answer) => {
      const text = `https://${address.host}${address.path} through ${node} answers: ${answer}`;
      const stack = /^200 (\S+)_[a-z]+ /.exec(answer)?.[1];
      if (answer.startsWith("200 ") && stack !== address.stack) this.#intrusion ??= text;
      if (route === undefined) return;
      this.judgedCount += 1;
      if (!answer.startsWith(route.answer)) this.#failures.push({ address, route, text });
    };
  }

  /** Covers the routes of `services`, in a swarm that is healthy and as specified. */
  cover(state: SwarmState, services: readonly Service[]): void {
    for (const address of addresses) {
      const [route, other] = findRoutes(listSpecs(state.services), address);
      const id = services.find(({ Spec }) => Spec.Name === route?.service)?.ID;
      if (route === undefined || other !== undefined || id === undefined) continue;
      if (!this.#covered.has(address)) this.#covered.set(address, { route, id });
    }
  }

  suspend(): void {
    this.#covered.clear();
  }

  /** Ends the promise for the addresses that these specs route differently, even if that is undone. */
  announce(stack: string, specs: readonly Labeled[]): void {
    for (const [address, { route }] of this.#covered) {
      if (address.stack !== stack || isSame(findRoutes(specs, address), route)) continue;
      this.#covered.delete(address);
    }
  }

  /** Judges the answers since the last call. Only `services` still have to answer. */
  check(state: SwarmState, services: readonly Service[]): void {
    for (const { stack } of teams) this.announce(stack, listSpecs(state.servicesOf(stack)));
    for (const [address, { id }] of this.#covered) {
      if (!services.some(({ ID }) => ID === id)) this.#covered.delete(address);
    }
    const intrusion = this.#intrusion;
    const failures = this.#failures.filter(
      ({ address, route }) => this.#covered.get(address)?.route === route,
    );
    [this.#intrusion, this.#failures] = [null, []];
    if (intrusion !== null)
      throw new BrokenPromise("routes", "another stack has answered for a host name", intrusion);
    const [first] = failures;
    if (first === undefined) return;
    const tasks = services
      .filter((one) => stackOf(one) === first.address.stack)
      .map((one) => state.describe(one));
    const details = [`${failures.length} failed, first ${first.text}`, ...tasks].join("\n");
    throw first.text.includes("answers: 200 ")
      ? new BrokenPromise("routes", "another service has answered for a route", details)
      : new BrokenPromise("requests", "a request to a route failed during planned work", details);
  }
}
