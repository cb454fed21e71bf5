/** Lists the users with their rights and certificates, and creates, revokes and removes them. */
import { type ComponentChild, h } from "preact";
import type { Proposal, Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { compareNames, formatTimeLeft, plural } from "./format.ts";
import { field, linkWithQuery, onSubmit, selectInput, splitList } from "./forms.ts";
import { getIdentity, roles } from "./identity.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import { SearchableTable } from "./table.ts";

interface UserSpecJson {
  readonly Name: string;
  readonly Role: string;
  readonly Stacks: readonly string[];
  readonly Shares: readonly string[];
  readonly Ports: readonly string[];
  readonly Grants: readonly string[];
  readonly Trust?: readonly string[];
}
interface UserJson {
  readonly ID: string;
  readonly Spec: UserSpecJson;
  readonly Certificates: readonly { readonly Serial: string; readonly ExpiresAt: string }[];
}

const usersPath = "/shoal/v1/users";
const refreshIntervalMs = 10_000;

export function usersSection(propose: Propose): ComponentChild {
  return [
    loader("users", {
      load: () => apiRequest<UserJson[]>("GET", usersPath),
      intervalMs: refreshIntervalMs,
      render: (users) =>
        h(SearchableTable, {
          headers: ["Name", "Role", "Stacks", "Other rights", "Certificates", ""],
          rows: users
            .toSorted((a, b) => compareNames(a.Spec.Name, b.Spec.Name))
            .map((user) => toRow(user, propose)),
          emptyText: "There are no users yet. Create one with `shoal user create`.",
        }),
    }),
    h("h2", null, "Add a user"),
    userForm(propose),
  ];
}

function listRights({ Shares, Ports, Grants, Trust = [] }: UserSpecJson): readonly string[] {
  return [
    ...Grants.map((grant) => `grant ${grant}`),
    ...Shares.map((share) => `share ${share}`),
    ...Ports.map((ports) => `ports ${ports}`),
    ...Trust.map((rule) => `trust ${rule}`),
  ];
}

function toRow(user: UserJson, propose: Propose) {
  const { ID, Spec, Certificates } = user;
  const rights = listRights(Spec);
  const certificates = Certificates.map(({ Serial, ExpiresAt }) =>
    h("div", { title: `Serial ${Serial}, valid until ${ExpiresAt}` }, [
      h("code", null, Serial.slice(0, 8)),
      ` expires ${formatTimeLeft(ExpiresAt)}`,
    ]),
  );
  return {
    key: ID,
    keywords: [Spec.Name, ...Spec.Stacks, ...rights, ...Certificates.map(({ Serial }) => Serial)],
    facets: { Role: Spec.Role },
    cells: [
      Spec.Name,
      Spec.Role,
      Spec.Role === "admin" ? "all" : Spec.Stacks.join(", "),
      rights.map((right) => h("span", { class: "chip" }, right)),
      certificates.length === 0 ? "none" : certificates,
      h("span", { class: "actions" }, [
        h("a", { href: linkWithQuery("#/access/audit-log", { user: Spec.Name }) }, "Activity"),
        (certificates.length > 0 || Spec.Trust !== undefined) &&
          h("button", { onClick: () => propose(proposeRevocation(user)) }, "Revoke"),
        h("button", { class: "bad", onClick: () => propose(proposeUserRemoval(user)) }, "Remove"),
      ]),
    ],
  };
}

function userForm(propose: Propose): ComponentChild {
  const submit = onSubmit(({ name = "", role = "", stacks, shares, ports, grants }, form) => {
    const spec = {
      Name: name,
      Role: role,
      Stacks: splitList(stacks),
      Shares: splitList(shares),
      Ports: splitList(ports),
      Grants: splitList(grants),
    };
    propose(proposeUser(spec, () => form.reset()));
  });
  return h("form", { class: "fields", onSubmit: submit }, [
    field("Name", h("input", { name: "name", required: true })),
    field(
      "Role",
      selectInput(
        "role",
        roles.map((role) => [role, role]),
      ),
    ),
    field("Stacks", h("input", { name: "stacks", placeholder: "shop, ana-*" })),
    field("Shares", h("input", { name: "shares", placeholder: "network:proxy" })),
    field("Ports", h("input", { name: "ports", placeholder: "8000-8099" })),
    field("Grants", h("input", { name: "grants", placeholder: "domain:example.com" })),
    h("button", null, "Add user"),
  ]);
}

function proposeUser(spec: UserSpecJson, onCreated: () => void): Proposal {
  const { Name, Role, Stacks, Grants } = spec;
  const scope = Role === "admin" ? "the whole swarm" : Stacks.join(", ") || "no stack";
  return {
    title: `Add user ${Name}`,
    prepare: async () => ({
      preview: [
        h(
          "p",
          null,
          [`${Name} gets the role ${Role} for ${scope}`, ...listRights(spec)].join(", "),
          ".",
        ),
        Grants.length > 0 &&
          warningList(["Most grants are equivalent to root access on the nodes."]),
        h("p", null, [
          "The user needs a certificate to connect. Its key does not pass through the browser, so issue it with ",
          h("code", null, "shoal user context"),
          " on a manager.",
        ]),
      ],
      action: "Add user",
      async run() {
        await apiRequest("POST", `${usersPath}/create`, spec);
        onCreated();
      },
    }),
  };
}

/** Returns warnings about what else depends on the user. */
async function listDependents({ ID, Spec }: UserJson): Promise<readonly string[]> {
  const { Services } = await apiRequest<{ Services: { Name: string }[] }>(
    "GET",
    `${usersPath}/${ID}`,
  );
  const names = Services.map(({ Name }) => Name).join(", ");
  return [
    ...(names === "" ? [] : [`These services act as the user and lose their access: ${names}.`]),
    ...(getIdentity()?.Name === Spec.Name ? ["This is your own user, so your session ends."] : []),
  ];
}

function proposeRevocation(user: UserJson): Proposal {
  const effect = `The user's ${plural(user.Certificates.length, "certificate")} and all open connections become invalid at once. The user needs a new context to connect again.`;
  return {
    title: `Revoke the certificates of ${user.Spec.Name}`,
    prepare: async () => ({
      preview: [h("p", null, effect), warningList(await listDependents(user))],
      action: "Revoke",
      isDangerous: true,
      run: async () =>
        (await apiRequest<{ Warnings: string[] }>("POST", `${usersPath}/${user.ID}/revoke`))
          .Warnings,
    }),
  };
}

function proposeUserRemoval(user: UserJson): Proposal {
  const effect =
    "The user's rights and certificates are deleted, and open connections are closed. The user's stacks keep running.";
  return {
    title: `Remove user ${user.Spec.Name}`,
    prepare: async () => ({
      preview: [h("p", null, effect), warningList(await listDependents(user))],
      action: "Remove",
      isDangerous: true,
      async run() {
        await apiRequest("DELETE", `${usersPath}/${user.ID}`);
      },
    }),
  };
}
