/** The output of `shoal doctor`: a table of findings, their remedies, and a summary. */
import type { Finding } from "../../doctor/types.ts";
import { renderTable } from "./table.ts";

export function hostDoctorText(
  findings: readonly Finding[],
  host: string,
  verbose: boolean,
): string {
  const visibleFindings = findings.filter(({ status }) => verbose || status !== "ok");
  const rows = visibleFindings.map(({ check, message, status }) => [check, status, message]);
  const table = rows.length === 0 ? [] : [renderTable(["CHECK", "STATUS", "RESULT"], rows)];
  const remedies = visibleFindings.flatMap(({ advice, check, commands = [] }) =>
    advice === undefined
      ? []
      : `${check}: ${advice}\n${commands.map((line) => `    ${line}\n`).join("")}`,
  );
  const count = (targetStatus: Finding["status"]) =>
    findings.filter(({ status }) => status === targetStatus).length;
  const warnings = `${count("warning")} ${count("warning") === 1 ? "warning" : "warnings"}`;
  const summary = `${findings.length} checks on ${host}, ${count("failed")} failed, ${warnings}, ${count("skipped")} skipped\n`;
  return [...table, ...remedies, summary].join("\n");
}

export function hostDoctorJson(findings: readonly Finding[]): string {
  return JSON.stringify(
    findings.map(({ advice, check, commands, message, status }) => ({
      Check: check,
      Status: status,
      Message: message,
      Advice: advice ?? null,
      Commands: commands ?? [],
    })),
  );
}
