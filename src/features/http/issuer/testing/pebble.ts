/** Runs Pebble, the ACME server of Let's Encrypt for tests, with its own name server. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { vi } from "vitest";
import { findFreePort } from "../../../../io/testing/free-port.ts";
import { openssl } from "./openssl.ts";

export const hasPebble: boolean = existsSync("/usr/bin/pebble-challtestsrv");

export interface PebbleOptions {
  /** The address on which both servers listen. */
  readonly address: string;
  /** The port on which Pebble validates HTTP challenges. */
  readonly httpPort: number;
  /** The address of names without a record. If it is empty, they have none. */
  readonly defaultAddress: string;
  readonly dnsPort?: number;
}

export interface PebbleBehavior {
  readonly rejectedNoncePercent?: number;
  readonly lifetimeSeconds?: number;
  /** The HMAC keys by key ID. With them, Pebble requires external account binding. */
  readonly bindings?: Readonly<Record<string, string>>;
}

export class Pebble {
  directory = "";
  caPem = "";
  caPath = "";
  /** The key and the certificate of the directory's server. */
  serverPem = "";
  /** The URL at which the name server takes records. */
  dnsUrl = "";
  /** What Pebble has logged since its start. */
  output = "";
  #folder = "";
  #config = { listenAddress: "", managementListenAddress: "", httpPort: 0 };
  #dnsAddress = "";
  #server: ChildProcess | null = null;
  #nameServer: ChildProcess | null = null;

  async open({ address, httpPort, defaultAddress, dnsPort }: PebbleOptions): Promise<void> {
    const listen = async () => `${address}:${await findFreePort(address)}`;
    this.#folder = await mkdtemp(join(tmpdir(), "shoal-pebble-"));
    this.caPath = join(this.#folder, "ca.pem");
    const pem = openssl(
      `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=pebble -addext subjectAltName=IP:${address}`,
    );
    this.serverPem = pem;
    this.caPem = pem.slice(pem.indexOf("-----BEGIN CERTIFICATE"));
    await writeFile(join(this.#folder, "server.pem"), pem);
    await writeFile(this.caPath, this.caPem);
    this.#dnsAddress = dnsPort === undefined ? await listen() : `${address}:${dnsPort}`;
    const management = await listen();
    this.dnsUrl = `http://${management}`;
    const off = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="];
    const on = [`-dns01=${this.#dnsAddress}`, `-management=${management}`];
    const flags = [...off, ...on, `-defaultIPv4=${defaultAddress}`];
    this.#nameServer = spawn("pebble-challtestsrv", flags, { stdio: "ignore" });
    await vi.waitFor(() => this.changeDns("clear-txt", { host: "ready.test." }), 20_000);
    const [listenAddress, managementListenAddress] = [await listen(), await listen()];
    this.#config = { listenAddress, managementListenAddress, httpPort };
    this.directory = `https://${listenAddress}/dir`;
  }

  /** Starts Pebble with a new root, and without accounts. */
  async start(behavior: PebbleBehavior = {}): Promise<void> {
    const { rejectedNoncePercent = 0, lifetimeSeconds, bindings } = behavior;
    await this.stop();
    const [pem, path] = [join(this.#folder, "server.pem"), join(this.#folder, "pebble.json")];
    const files = { certificate: pem, privateKey: pem };
    const pebble = {
      ...this.#config,
      ...files,
      certificateValidityPeriod: lifetimeSeconds,
      externalAccountBindingRequired: bindings !== undefined,
      externalAccountMACKeys: bindings,
    };
    await writeFile(path, JSON.stringify({ pebble }));
    const env = {
      PATH: process.env["PATH"],
      PEBBLE_VA_NOSLEEP: "1",
      PEBBLE_AUTHZREUSE: "0",
      PEBBLE_WFE_NONCEREJECT: String(rejectedNoncePercent),
    };
    this.output = "";
    const flags = ["-config", path, "-dnsserver", this.#dnsAddress];
    this.#server = spawn("pebble", flags, { env, stdio: ["ignore", "pipe", "ignore"] });
    this.#server.stdout?.on("data", (chunk) => {
      this.output += String(chunk);
    });
    await vi.waitFor(() => this.#read(this.directory), 30_000);
  }

  async stop(): Promise<void> {
    await end(this.#server);
  }

  async close(): Promise<void> {
    await Promise.all([this.stop(), end(this.#nameServer)]);
    await rm(this.#folder, { recursive: true, force: true });
  }

  get orderCount(): number {
    return this.output.match(/Added order /g)?.length ?? 0;
  }

  /** Returns the root of the certificates that Pebble issues. */
  readRoot(): Promise<string> {
    return this.#read(`https://${this.#config.managementListenAddress}/roots/0`);
  }

  /** `Status` is `Valid` or `Revoked`. */
  async readStatus(serial: string): Promise<{ Status: string; Reason?: number }> {
    const address = this.#config.managementListenAddress;
    return JSON.parse(await this.#read(`https://${address}/cert-status-by-serial/${serial}`));
  }

  /** `action` is `add-a`, `clear-a`, `set-txt` or `clear-txt`. */
  async changeDns(action: string, body: object): Promise<void> {
    const request = { method: "POST", body: JSON.stringify(body) };
    const { ok, status } = await fetch(`${this.dnsUrl}/${action}`, request);
    if (!ok) throw new Error(`${action} has failed with status ${status}`);
  }

  async #read(url: string): Promise<string> {
    const request = get(url, { ca: this.caPem, agent: false });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    return Buffer.concat(await response.toArray()).toString();
  }
}

async function end(child: ChildProcess | null): Promise<void> {
  if (child?.kill("SIGKILL")) await once(child, "exit");
}
