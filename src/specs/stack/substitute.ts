/** Variables in stack files: `$NAME`, `${NAME}`, with `:-`, `-`, `:?`, `?`, `:+` and `+`; `$$` is a dollar. */
import { failure } from "../../lib/errors.ts";
import { isDict } from "./part.ts";

/** Null: there is none, so a variable needs a value in the file. */
export type Environment = Readonly<Record<string, string | undefined>> | null;

const name = "[_a-zA-Z][_a-zA-Z0-9]*";
const variable = new RegExp(
  `\\$(?:(\\$)|(${name})|\\{(${name})(?:(:?)([-?+])([^}]*))?\\}|([^]?))`,
  "g",
);

/** The value with every variable in its texts replaced. `where` names it in messages. */
export function substitute(value: unknown, environment: Environment, where: string): unknown {
  if (typeof value === "string") return substituteText(value, environment, where);
  if (Array.isArray(value)) {
    return value.map((one: unknown) => substitute(one, environment, `${where}.[]`));
  }
  if (!isDict(value)) return value;
  const entries = Object.entries(value);
  return Object.fromEntries(
    entries.map(([key, one]) => [key, substitute(one, environment, `${where}.${key}`)]),
  );
}

function substituteText(text: string, environment: Environment, where: string): string {
  const wrong = (why: string) =>
    failure(
      "invalid",
      `invalid interpolation format for ${where}: ${JSON.stringify(why)}; you may need to escape any $ with another $`,
    );
  return text.replace(
    variable,
    (
      _whole,
      dollar?: string,
      plain?: string,
      braced?: string,
      colon = "",
      operator = "",
      rest = "",
    ) => {
      if (dollar !== undefined) return "$";
      const key = plain ?? braced;
      if (key === undefined) throw wrong(text);
      const value = environment?.[key];
      const isThere = value !== undefined && !(colon === ":" && value === "");
      if (operator === "-") return isThere ? value : rest;
      if (operator === "+") return isThere ? rest : "";
      if (operator === "?" && !isThere) {
        throw wrong(`required variable ${key} is missing a value${rest === "" ? "" : `: ${rest}`}`);
      }
      if (environment === null) {
        throw failure("invalid", `${where}: $${key} is not known here: write the value itself`);
      }
      return value ?? "";
    },
  );
}
