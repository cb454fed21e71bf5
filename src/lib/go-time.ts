/** Formats a time in UTC with one of Go's layouts, such as `2006-01-02 15:04:05`. */

const months =
  "January February March April May June July August September October November December".split(
    " ",
  );
const weekdays = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
const elementPattern =
  /January|Jan|Monday|Mon|MST|2006|[Z-]07(?::?00)?|[.,](?:0+|9+)(?!\d)|0[1-6]|15|_2(?!006)|[1-5]|PM|pm/g;

/** The layout with which Go prints a time. */
export const defaultTimeLayout = "2006-01-02 15:04:05.999999999 -0700 MST";

export function formatGoTime(time: Date, layout: string): string {
  const month = months[time.getUTCMonth()] ?? "";
  const weekday = weekdays[time.getUTCDay()] ?? "";
  const hours = time.getUTCHours();
  const numbers = [
    time.getUTCMonth() + 1,
    time.getUTCDate(),
    hours % 12 || 12,
    time.getUTCMinutes(),
    time.getUTCSeconds(),
    time.getUTCFullYear() % 100,
  ];
  const texts: Readonly<Record<string, string>> = {
    January: month,
    Jan: month.slice(0, 3),
    Monday: weekday,
    Mon: weekday.slice(0, 3),
    MST: "UTC",
    2006: String(time.getUTCFullYear()),
    15: String(hours).padStart(2, "0"),
    _2: String(time.getUTCDate()).padStart(2),
    PM: hours < 12 ? "AM" : "PM",
    pm: hours < 12 ? "am" : "pm",
  };
  return layout.replace(elementPattern, (element) => {
    if (element.startsWith("Z")) return "Z";
    if (element.startsWith("-")) return element.replace("-07", "+00");
    if (/^[.,]/.test(element)) return formatFraction(time.getUTCMilliseconds(), element);
    return texts[element] ?? String(numbers[Number(element) - 1]).padStart(element.length, "0");
  });
}

/** `.000` has a fixed number of digits, and `.999` drops trailing zeros. */
function formatFraction(ms: number, element: string): string {
  const digits = String(ms).padStart(3, "0").padEnd(9, "0");
  const text = `${element[0]}${digits.slice(0, element.length - 1)}`;
  return element.endsWith("0") ? text : text.replace(/[.,]?0*$/, "");
}
