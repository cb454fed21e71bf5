import { expect, test } from "vitest";
import { parsePasswords, passwordsMax } from "./passwords.ts";

const bcrypt = (cost: string) => `$2y$${cost}$${"a".repeat(53)}`;
const hash = bcrypt("05");
/** The output of `openssl passwd -5 -salt soak sesame`. */
const sha256 = "$5$soak$8VyrQSYcyerAPY/YNFNbnKcWRG3ZLQz7dUntH/iqcW9";
const listUsers = (count: number) => Array.from({ length: count }, (_, n) => `u${n}:${hash}`);

test("a file can have comments, empty lines, a byte order mark and Windows line ends", () => {
  expect(parsePasswords(`\ufeffana:${hash}\r\n\r\n# Ben\nben@a.test:${sha256}:Ben\n`)).toEqual([
    { user: "ana", hash },
    { user: "ben@a.test", hash: sha256 },
  ]);
  expect(parsePasswords(listUsers(passwordsMax).join("\n"))).toHaveLength(passwordsMax);
});

test.each([
  ["has no user", "# nobody\n"],
  ["line 1 is not of the form", "sesame"],
  ["line 1 has an invalid user name", `sesame street:${hash}`],
  ["line 1 has an invalid user name", `sesame':${hash}`],
  ["line 1 has an invalid user name", `s\u0435same:${hash}`],
  ["line 2 has no bcrypt or SHA-2 hash", "\nana:sesame"],
  ["line 1 has no bcrypt or SHA-2 hash", "ana:$apr1$sesame$Zb1KXo2uP1V2yqBNsMZyZ/"],
  ["line 1 has no bcrypt or SHA-2 hash", `ana:${hash}' sesame`],
  ["line 1 has no bcrypt or SHA-2 hash", `ana:${hash}\rsesame`],
  ["line 1 has no bcrypt or SHA-2 hash", `ana:${bcrypt("03")}`],
  ["more than 99999 rounds", `ana:${sha256.replace("$5$", "$5$rounds=999999$")}`],
  ["line 1 has a bcrypt cost above 12", `ana:${bcrypt("13")}`],
  ["line 2 repeats a user", `sesame:${hash}\nsesame:${hash}`],
  ["more than 200 users", listUsers(passwordsMax + 1).join("\n")],
])("the reason %j quotes nothing of the file", (reason, text) => {
  expect(parsePasswords(text)).toContain(reason);
  expect(parsePasswords(text)).not.toContain("sesame");
});
