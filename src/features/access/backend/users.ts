/** The backend operations for users and quotas. */

import { isIP } from "node:net";
import type { QuotaBackend, UserBackend } from "../../../backend/access.ts";
import type { StoreAccess, SwarmAccess } from "../../../daemon/common/store-access.ts";
import { abbreviate } from "../../../lib/abbreviate.ts";
import { type InstantMs, isTrusted } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { joinAddress } from "../../../lib/host-port.ts";
import type { Random } from "../../../lib/random.ts";
import { mapInSteps } from "../../../lib/steps.ts";
import { requireSigningTime } from "../../../model/clock-doubt.ts";
import { getSerial } from "../../login/model/login.ts";
import { hasDelegation, listDelegates } from "../control/delegation.ts";
import { listValidLogins } from "../control/logins.ts";
import { computeQuotaUsage } from "../control/quota-usage.ts";
import { listQuotaWarnings, removeQuota, setQuota } from "../control/quotas.ts";
import {
  describeAuthority,
  finishRotation,
  requireUserAuthority,
  startRotation,
} from "../control/user-authority.ts";
import {
  addCertificate,
  createUser,
  findUser,
  removeUser,
  revokeCertificates,
  updateUser,
} from "../control/users.ts";
import { restrictView } from "../control/visibility.ts";
import { certificateLifetimeMsMax, listTrustedAuthorities } from "../model/user.ts";
import { createContextArchive } from "../node/adapters/docker-context.ts";
import { createUserAuthority, issueClientCertificate } from "../node/adapters/user-certificates.ts";
import type { UserListener } from "../node/user-listener.ts";

const hostNamePattern = /^[a-zA-Z0-9]([a-zA-Z0-9.-]{0,251}[a-zA-Z0-9])?$/;

/** Throws unless the managers' server certificates can contain this name. */
export function validateHost(host: string): void {
  if (hostNamePattern.test(host) || (isIP(host) !== 0 && !host.includes("%"))) return;
  throw failure(
    "invalid",
    `invalid host ${JSON.stringify(abbreviate(host))}: expected a DNS name or an IP address`,
  );
}

export function createUserBackend(
  { clock, random, view, change }: SwarmAccess,
  listener: Pick<UserListener, "requireAddress">,
): UserBackend {
  /** While the clock is in doubt, no certificate is discarded as expired. */
  const getExpiryTime = () => (isTrusted(clock) ? clock.now() : (0 as InstantMs));
  return {
    list: async () => [...(await view()).table("users").all()],
    get: async (name) => findUser(await view(), name),
    async create(spec) {
      const authority = { ...(await createUserAuthority(requireSigningTime(clock))), hosts: [] };
      const { id } = await change(spec.name, (rows) => createUser(rows, spec, authority, random));
      // The first user opens the listener, and may log in at once. `docker info` reports a failure.
      await listener.requireAddress().catch(() => null);
      return id;
    },
    async update(name, version, spec) {
      await change(name, (rows) => ({ group: updateUser(rows, name, version, spec, clock.now()) }));
    },
    async remove(name) {
      await change(name, (rows) => ({ group: removeUser(rows, name) }));
    },
    async issueCertificate(name, { lifetimeMs, csrPem, host }) {
      if (!(lifetimeMs > 0 && lifetimeMs <= certificateLifetimeMsMax)) {
        throw failure("invalid", "a certificate's lifetime must be positive and at most 90 days");
      }
      if (host !== null) validateHost(host);
      const current = await view();
      const user = findUser(current, name);
      const authority = requireUserAuthority(current);
      const own = await listener.requireAddress();
      const now = requireSigningTime(clock);
      const issued = await issueClientCertificate(
        authority.next ?? authority,
        user.spec.name,
        csrPem,
        now,
        lifetimeMs,
      );
      const { certificatePem, keyPem, ...certificate } = issued;
      const { serial, expiresAt } = certificate;
      await change(name, (rows) => ({
        group: addCertificate(rows, user.id, certificate, host, getExpiryTime()),
      }));
      // Wait until the server certificate contains the new host.
      if (host !== null) await listener.requireAddress();
      const address = joinAddress(host ?? own.host, own.port);
      const contextArchive = await createContextArchive(user.spec.name, address, {
        "ca.pem": listTrustedAuthorities(authority)
          .map((trusted) => trusted.certificatePem)
          .join(""),
        "cert.pem": certificatePem,
        ...(keyPem !== null && { "key.pem": keyPem }),
      });
      return { address, contextArchive, serial, expiresAt };
    },
    revoke: (name, serial) =>
      change(name, (rows) => revokeCertificates(rows, name, serial, random, clock.now())),
    async listServices(name) {
      const rows = await view();
      const user = findUser(rows, name);
      return listDelegates(rows, user).map((service) => ({
        name: service.spec.name,
        hasRights: hasDelegation(service, user),
      }));
    },
    async listLogins(name) {
      const rows = await view();
      const logins = listValidLogins(rows, findUser(rows, name), clock.now());
      return logins.map((login) => ({ ...login.admission, serial: getSerial(login) }));
    },
    inspectAuthority: async () => describeAuthority(await view(), clock.now()),
    async startRotation() {
      const { generation = 0 } = requireUserAuthority(await view());
      const next = await createUserAuthority(requireSigningTime(clock), generation + 1);
      await change("default", (rows) => ({ group: startRotation(rows, next) }));
    },
    finishRotation: async (isForced) =>
      (await change("default", (rows) => finishRotation(rows, isForced, getExpiryTime()))).revoked,
  };
}

export function createQuotaBackend(store: StoreAccess, random: Random): QuotaBackend {
  const { view, change, restrictedUser: user } = store;
  return {
    // The usage of a pattern includes the stacks that the user cannot see.
    list: () =>
      store.readAll((rows) => {
        const quotas = (user === null ? rows : restrictView(rows, user)).table("quotas").all();
        return mapInSteps(quotas, (quota) => ({ quota, usage: computeQuotaUsage(rows, quota) }));
      }),
    async set(stack, limits) {
      await change(stack, (rows) => ({ group: setQuota(rows, stack, limits, random) }));
      return listQuotaWarnings(await view(), stack);
    },
    async remove(stack) {
      await change(stack, (rows) => ({ group: removeQuota(rows, stack) }));
    },
  };
}
