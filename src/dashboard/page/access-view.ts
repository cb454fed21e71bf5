/** The page with the users, the quotas and the audit log. Other users than admins see only quotas. */
import { type ComponentChild, h } from "preact";
import { auditSection } from "./audit-view.ts";
import type { Propose } from "./dialog.ts";
import { hasRole } from "./identity.ts";
import { quotasSection } from "./quotas-view.ts";
import { sectionTabs } from "./tabs.ts";
import { usersSection } from "./users-view.ts";

export function accessView(
  section: string,
  query: URLSearchParams,
  propose: Propose,
): ComponentChild {
  if (!hasRole("admin")) return [h("h2", null, "Quotas"), quotasSection(propose)];
  return [
    sectionTabs("#/access", ["Users", "Quotas", "Audit log"], section),
    h(
      "div",
      { key: section },
      section === "quotas"
        ? quotasSection(propose)
        : section === "audit-log"
          ? auditSection(query)
          : usersSection(propose),
    ),
  ];
}
