/** Generates the output of `shoal machine env`, which the caller's shell evaluates. */
import { failure } from "../../lib/errors.ts";

export type EnvVariables = Readonly<Record<string, string>>;

interface Dialect {
  set(name: string, value: string): string;
  unset(name: string): string;
  /** The prefix of a comment line. */
  readonly comment: string;
  /** Returns the command line that evaluates the output of `command` in this shell. */
  hint(command: string): string;
}

const posix: Dialect = {
  set: (name, value) => `export ${name}="${value}"`,
  unset: (name) => `unset ${name}`,
  comment: "#",
  hint: (command) => `eval $(${command})`,
};
const dialects: Readonly<Record<string, Dialect>> = {
  sh: posix,
  bash: posix,
  zsh: posix,
  fish: {
    set: (name, value) => `set -gx ${name} "${value}";`,
    unset: (name) => `set -e ${name};`,
    comment: "#",
    hint: (command) => `${command} | source`,
  },
  powershell: {
    set: (name, value) => `$Env:${name} = "${value}"`,
    unset: (name) => `Remove-Item Env:\\${name}`,
    comment: "#",
    hint: (command) => `& ${command} | Invoke-Expression`,
  },
  cmd: {
    set: (name, value) => `SET ${name}=${value}`,
    unset: (name) => `SET ${name}=`,
    comment: "REM",
    hint: (command) => `@FOR /f "tokens=*" %i IN ('${command}') DO @%i`,
  },
  tcsh: {
    set: (name, value) => `setenv ${name} "${value}";`,
    unset: (name) => `unsetenv ${name};`,
    comment: ":",
    hint: (command) => `eval \`${command}\``,
  },
  emacs: {
    set: (name, value) => `(setenv "${name}" "${value}")`,
    unset: (name) => `(setenv "${name}" nil)`,
    comment: ";;",
    hint: (command) =>
      `(with-temp-buffer (shell-command "${command}" (current-buffer)) (eval-buffer))`,
  },
};

/**
 * Returns the shell dialect from `--shell` or the SHELL variable, with sh as the default. Throws
 * `invalid` for an unknown `--shell`.
 */
export function shellName(option: string | null, shellVariable: string | undefined): string {
  if (option !== null) {
    if (!(option in dialects)) {
      throw failure(
        "invalid",
        `unknown shell ${JSON.stringify(option)}: the supported shells are ${Object.keys(dialects).join(", ")}`,
      );
    }
    return option;
  }
  const base = (shellVariable ?? "").split("/").at(-1) ?? "";
  return base === "csh" ? "tcsh" : base in dialects ? base : "sh";
}

/**
 * Returns a script that sets `variables`, followed by a usage comment. `command` is the command
 * that the user typed.
 */
export function envText(shell: string, variables: EnvVariables, command: string): string {
  return renderScript(shell, command, (dialect) =>
    Object.entries(variables).map(([name, value]) => dialect.set(name, value)),
  );
}

/** Returns a script that unsets the variables. */
export function unsetText(shell: string, names: readonly string[], command: string): string {
  return renderScript(shell, command, (dialect) => names.map((name) => dialect.unset(name)));
}

function renderScript(
  shell: string,
  command: string,
  lines: (dialect: Dialect) => string[],
): string {
  const dialect = dialects[shell] ?? posix;
  return [
    ...lines(dialect),
    `${dialect.comment} Run this command to configure your shell: `,
    `${dialect.comment} ${dialect.hint(command)}`,
    "",
  ].join("\n");
}
