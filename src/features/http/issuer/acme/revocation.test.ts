/** Tests the revocation of certificates against Pebble. */
import { describe, expect, test } from "vitest";
import type { HttpRequest } from "../../../../io/http-client/transport.ts";
import {
  describeRevocations,
  requestRevocations,
  selectRevocations,
} from "../../control/revocation.ts";
import { minuteMs } from "../limits.ts";
import { type IssuerFixture, respond } from "../testing/issuer-fixture.ts";
import { hasPebble } from "../testing/pebble.ts";
import {
  addJob,
  createSwarm,
  dns,
  pebble,
  problem,
  sites,
  usePebble,
} from "../testing/pebble-swarm.ts";

const isRevocation = ({ url }: HttpRequest) => url.endsWith("/revoke-cert");
const revoked = { Status: "Revoked", Reason: 1 };

function revokeAll({ store, clock, proposer }: IssuerFixture): void {
  const names = selectRevocations(store.view(), null, null, clock.now());
  proposer.commit(requestRevocations(store.view(), names, new Set(names), clock.now()).group);
}

const listStates = ({ store, clock }: IssuerFixture) =>
  describeRevocations(store.view(), null, clock.now());

function reach(fixture: IssuerFixture, name: string, state: string) {
  return fixture.until(name, () =>
    listStates(fixture).find(({ Host, State }) => Host === name && State === state),
  );
}

describe.skipIf(!hasPebble)("with Pebble", () => {
  usePebble();

  test("the old certificate is revoked with its own key after the new one is stored, wherever the leader crashes", async () => {
    const run = async (crashPoint: number) => {
      const name = `r${crashPoint}.crash.test`;
      const fixture = createSwarm(name).start();
      const old = await fixture.certificate(name);
      const servedKeys = new Set<string | undefined>();
      fixture.intercept = (request, send) => {
        if (isRevocation(request)) servedKeys.add(fixture.host(name).certificate?.keyPem);
        return send();
      };
      const unwatch = fixture.store.watch(() => {
        if (fixture.host(name).certificate?.serial === old.serial) return;
        unwatch();
        fixture.pointCount = 0;
        fixture.crashPoint = crashPoint;
      });
      revokeAll(fixture);
      await reach(fixture, name, "revoked");
      fixture.stop();
      expect(await pebble.readStatus(old.serial)).toMatchObject(revoked);
      expect([...servedKeys]).toEqual([fixture.host(name).certificate?.keyPem]);
      expect(JSON.stringify(fixture.host(name))).not.toContain(old.keyPem.split("\n")[2]);
      const { body } = fixture.requests.findLast(isRevocation) ?? {};
      expect(
        atob(JSON.parse(String(body)).protected.replaceAll("-", "+").replaceAll("_", "/")),
      ).toContain('"jwk"');
      return fixture.pointCount;
    };
    const points = Array.from({ length: await run(-1) }, (_, point) => point);
    expect(points.length).toBeGreaterThan(6);
    await Promise.all(points.map(run));
  }, 120_000);

  test("it waits for the new certificate, asks the earlier directory, and is retried", async () => {
    const fixture = createSwarm("wait.test").start();
    const old = await fixture.certificate("wait.test");
    fixture.setAcme({ directory: `${pebble.directory}?second` });
    sites.delete("wait.test");
    revokeAll(fixture);
    await fixture.failure("wait.test", 1);
    expect(listStates(fixture)).toMatchObject([{ State: "waiting" }]);
    const answers = [problem(403, "unauthorized"), respond(302, "")];
    fixture.intercept = async (request, send) =>
      (isRevocation(request) && answers.shift()) || send();
    fixture.requests.length = 0;
    sites.set("wait.test", fixture);
    fixture.clock.skip(minuteMs);
    expect((await reach(fixture, "wait.test", "failing")).Reason).toMatch(/unauthorized; the next/);
    expect(fixture.requests.map(({ url }) => url)).toContain(pebble.directory);
    fixture.start().clock.skip(5_000);
    await fixture.until("wait.test", () => listStates(fixture)[0]?.Reason.includes("status 302"));
    expect((await pebble.readStatus(old.serial)).Status).toBe("Valid");
    fixture.clock.skip(10_000);
    await reach(fixture, "wait.test", "revoked");
    expect(await pebble.readStatus(old.serial)).toMatchObject(revoked);
  });

  test("the certificate of a removed route is revoked, and is not kept for the next one", async () => {
    const fixture = createSwarm("gone.test").start();
    const old = await fixture.certificate("gone.test");
    fixture.update("gone.test", { stack: null });
    revokeAll(fixture);
    await reach(fixture, "gone.test", "revoked");
    expect(await pebble.readStatus(old.serial)).toMatchObject(revoked);
    expect([fixture.host("gone.test").certificate, fixture.orderCount]).toEqual([null, 1]);
  });

  test("a wildcard's certificate is revoked once no name has a copy", async () => {
    const fixture = createSwarm("a.copy.test");
    addJob(fixture);
    fixture.addHost("*.copy.test", dns);
    const old = await fixture.start().certificate("a.copy.test");
    sites.delete("a.copy.test");
    fixture.update("*.copy.test", { stack: null });
    await fixture.failure("a.copy.test", 1);
    revokeAll(fixture);
    await fixture.failure("a.copy.test", 2);
    expect(listStates(fixture)).toMatchObject([{ Host: "*.copy.test", State: "waiting" }]);
    sites.set("a.copy.test", fixture);
    fixture.clock.skip(4 * minuteMs);
    await reach(fixture, "*.copy.test", "revoked");
    expect(fixture.host("a.copy.test").certificate?.serial).not.toBe(old.serial);
    expect(await pebble.readStatus(old.serial)).toMatchObject(revoked);
  });
});
