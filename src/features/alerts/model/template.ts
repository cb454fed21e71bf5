/**
 * Renders a message with a receiver's Go template, which describes a JSON document. Each value is
 * encoded for the place where it is printed, so no name or error can change the document's structure.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { dockerFunctions, goJson } from "../../../lib/docker-template-functions.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { compileTemplate } from "../../../lib/go-template.ts";
import { TemplateError, templateBudget } from "../../../lib/go-template-limits.ts";
import type { AlertMessage, MessageEntry } from "./alert.ts";
import { formatSubject, formatText, type HttpContent } from "./formats.ts";
import { receiverTemplateLengthMax, templateBodyBytesMax } from "./limits.ts";
import { RefusalError } from "./refusal.ts";

/** Telegram accepts 4,096 characters. */
const textBytesMax = 3_900;
const budgetFactor = 0.1;
/** Stands for a printed value until its place is known. No template may contain it. */
const marker = "\u0000";

/** A test has one alert, so that it also exercises a template that only ranges over the alerts. */
const testEntry: MessageEntry = {
  ID: "test",
  Rule: "ShoalTest",
  Severity: "warning",
  State: "firing",
  Subject: { Kind: "swarm", ID: "", Name: "", Stack: "" },
  Summary: "Test message",
  Cause: "",
  Advice: "",
  Services: [],
  Down: [],
  StartedAt: new Date(0).toISOString(),
  EndedAt: "",
  SilencedUntil: "",
  IsReminder: false,
};

/** Throws RefusalError if the template fails on this message. */
export function formatTemplate(
  message: AlertMessage,
  title: string,
  template: string,
): HttpContent {
  const isTest = message.kind === "test";
  const StartedAt = new Date(message.createdAt).toISOString();
  const start = `[${title}] ${isTest ? "Test message. " : ""}`;
  const body = render(template, {
    Swarm: message.swarmId,
    Title: formatSubject(message, title),
    Text: start + formatText(message, textBytesMax - Buffer.byteLength(start)),
    Alerts: isTest ? [{ ...testEntry, StartedAt }] : message.entries,
  });
  return { headers: { "content-type": "application/json" }, body };
}

/** Runs the template on each kind of message, and returns the first problem or null. */
export function findTemplateProblem(template: string): string | null {
  if (template.length > receiverTemplateLengthMax) {
    return `the template is longer than ${receiverTemplateLengthMax} characters`;
  }
  if (template.includes(marker)) return "the template contains a null character";
  const names = { Service: "a", Stack: "a", Volumes: ["a", "b"], Sites: ["a", "b"] };
  const down = { ...names, IsAsleep: false, IsUnreachable: false };
  const full: MessageEntry = {
    ...testEntry,
    Severity: "critical",
    Subject: { Kind: "node", ID: "a", Name: "a", Stack: "a" },
    Cause: "a",
    Advice: "a",
    Services: ["a", "b"],
    Down: [down, { ...down, IsAsleep: true }],
    IsReminder: true,
  };
  const resolved = { ...testEntry, State: "resolved", EndedAt: testEntry.StartedAt } as const;
  const message = { id: "", createdAt: 0 as InstantMs, swarmId: "a", kind: "alerts" } as const;
  try {
    for (const entries of [[testEntry], [full], [resolved], [full, testEntry, resolved]]) {
      formatTemplate({ ...message, entries }, "a", template);
    }
    return null;
  } catch (error) {
    return errorMessage(error);
  }
}

function render(template: string, data: object): string {
  const values: unknown[] = [];
  const output = compileTemplate(template, {
    name: "receiver",
    // Every value is printed as JSON anyway.
    functions: { ...dockerFunctions, json: (value) => value },
    getField,
    print: (value) => {
      values.push(value);
      return marker;
    },
    createError: refuse,
    budget: templateBudget(budgetFactor),
  })(data);
  const body = insertValues(output, values);
  if (Buffer.byteLength(body) > templateBodyBytesMax) {
    throw refuse(`the template produces more than ${templateBodyBytesMax} bytes`);
  }
  if (!isJsonDocument(body)) {
    throw refuse(
      'the template does not produce a JSON object or array, as {"text": "{{.Text}}"} does; check its quotes and commas',
    );
  }
  return body;
}

const refuse = (reason: string) => new RefusalError("content", reason);

function getField(value: unknown, name: string): unknown {
  if (typeof value === "object" && value !== null && Object.hasOwn(value, name)) {
    return (value as Record<string, unknown>)[name];
  }
  throw new TemplateError(`can't evaluate field ${name}`);
}

function insertValues(output: string, values: readonly unknown[]): string {
  let [isInString, next] = [false, 0];
  // A backslash takes the character after it, so a marker there stays and makes the JSON invalid.
  return output.replace(new RegExp(`\\\\.|"|${marker}`, "gs"), (token) => {
    if (token === '"') isInString = !isInString;
    if (token !== marker) return token;
    const value = values[next++];
    if (!isInString) return goJson(value);
    return JSON.stringify(typeof value === "string" ? value : String(goJson(value))).slice(1, -1);
  });
}

function isJsonDocument(text: string): boolean {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null;
  } catch {
    return false;
  }
}
