/** Rows and messages for the tests of alerts. */
import { instant } from "../../../../model/testing/rows.ts";
import type { AlertMessage, MessageEntry, ReceiverSpec } from "../alert.ts";

export function aReceiverSpec(overrides: Partial<ReceiverSpec> = {}): ReceiverSpec {
  return {
    name: "ops",
    format: "webhook",
    url: "http://receiver.test/token",
    secretName: "",
    stacks: [],
    minSeverity: "warning",
    title: "Shoal",
    from: "",
    to: [],
    ...overrides,
  };
}

export function anEntry(overrides: Partial<MessageEntry> = {}): MessageEntry {
  return {
    ID: "alert1",
    Rule: "SwarmServiceCrashLoop",
    Severity: "critical",
    State: "firing",
    Subject: { Kind: "service", ID: "s", Name: "web", Stack: "" },
    Summary: "Service web is in a crash loop",
    Cause: "task: non-zero exit (1)",
    Advice: 'Run "shoal service logs web".',
    Services: [],
    StartedAt: "2027-01-05T03:12:40.000Z",
    EndedAt: "",
    SilencedUntil: "",
    IsReminder: false,
    ...overrides,
  };
}

export function aMessage(entries: readonly MessageEntry[] = [anEntry()]): AlertMessage {
  return { id: "message1", kind: "alerts", createdAt: instant(0), swarmId: "swarm1", entries };
}
