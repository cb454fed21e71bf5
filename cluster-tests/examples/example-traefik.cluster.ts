/** Runs examples/traefik against Pebble, an ACME test server, and drains Traefik's node. */
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { connect } from "node:tls";
import { describe, expect, test } from "vitest";
import { checkout, must, run, until } from "../lib/command.ts";
import { ldd } from "../lib/libraries.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { webCommand } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const traefik = (await run("sh", ["-c", "command -v traefik"])).out.trim();
const hasPrograms = traefik !== "" && existsSync("/usr/bin/pebble");
const skipped = hasPrograms ? "" : " (SKIPPED: it needs traefik 3 and pebble)";
const domain = "shop.example.com";

/** Returns the serial number of the certificate for the domain, or null if Pebble did not issue it. */
function fetchSerial(host: string): Promise<string | null> {
  return new Promise((resolve, reject) => {
    const options = { host, port: 443, servername: domain, rejectUnauthorized: false };
    const socket = connect({ ...options, timeout: 2_000 }, () => {
      const { issuer, serialNumber } = socket.getPeerCertificate();
      socket.destroy();
      resolve(/Pebble/.test(String(issuer.CN)) ? serialNumber : null);
    });
    socket.once("timeout", () => socket.destroy(new Error("no response"))).once("error", reject);
  });
}

describe.skipIf(!hasPrograms)(`the Traefik example${skipped}`, () => {
  const swarm = testSwarm("edge", 1, 1);
  const services = new Services(swarm);
  const volumes = new ManagedVolumes(swarm);
  const [manager = ""] = swarm.managers;

  /** Imports one image that contains Traefik, Pebble and Pebble's own certificate. */
  async function importImage(): Promise<void> {
    const root = join(swarm.storage, "edge-root");
    await mkdir(root);
    const listeners = { listenAddress: ":14000", httpPort: 80, tlsPort: 443 };
    const pebble = { ...listeners, certificate: "/acme.crt", privateKey: "/acme.key" };
    await writeFile(join(root, "pebble.json"), JSON.stringify({ pebble }));
    const script = `cd ${root}; mkdir -p tmp; cp -L ${traefik} traefik
      cp -L --parents /usr/bin/pebble $(${ldd} /usr/bin/pebble ${traefik} | grep -o ' /lib[^ :]*\\|\t/lib[^ :]*' | sort -u) .
      openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=acme -addext subjectAltName=DNS:acme -keyout acme.key -out acme.crt
      tar -cf ../edge.tar .`;
    await must("sh", ["-ec", script]);
    const changes = ['ENTRYPOINT ["/traefik"]', "ENV LEGO_CA_CERTIFICATES=/acme.crt"];
    const flags = changes.flatMap((change) => ["--change", change]);
    await services.docker("import", ...flags, join(swarm.storage, "edge.tar"), "edge:test");
  }

  test("serves the same certificate after a drain", { timeout: 240_000 }, async () => {
    await importImage();
    const env = {
      TRAEFIK_IMAGE: "edge:test",
      ACME_EMAIL: "admin@example.com",
      ACME_SERVER: "https://acme:14000/dir",
    };
    const file = join(checkout, "examples/traefik/stack.yml");
    await must("docker", ["stack", "deploy", "-d", "--resolve-image=never", "-c", file, "edge"], {
      env: { ...swarm.dockerEnvironment(manager), ...env },
    });
    await services.docker(
      ...["service", "create", "-d", "--no-resolve-image", "--name", "acme", "--network", "proxy"],
      ...["-e", "PEBBLE_VA_ALWAYS_VALID=1", "-e", "PEBBLE_VA_NOSLEEP=1"],
      ...["--entrypoint", "/usr/bin/pebble", "edge:test", "-config", "/pebble.json"],
    );
    await services.printed("acme", /Listening on/);
    const labels = [
      "traefik.enable=true",
      `traefik.http.routers.shop.rule=Host(\`${domain}\`)`,
      "traefik.http.services.shop.loadbalancer.server.port=80",
    ].flatMap((label) => ["--label", label]);
    await services.create("shop", ["--network", "proxy", ...labels], ...webCommand);
    const address = (await swarm.addresses()).get(manager) ?? "";
    const serial = await until("a certificate", () => fetchSerial(address), 90_000);

    await services.remove("acme");
    const { Node: source } = await volumes.get("edge_certificates");
    await volumes.shoal("node", "drain", "--wait", source);
    expect((await volumes.get("edge_certificates")).Node).not.toBe(source);
    expect(await until("the certificate", () => fetchSerial(address), 60_000)).toBe(serial);
  });
});
