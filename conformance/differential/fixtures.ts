/** The files and images that scenarios refer to, each with the shell command that creates it. */
import { join } from "node:path";
import { checkout } from "../../cluster-tests/lib/command.ts";
import { commandOf, quote, type Scenario } from "./scenario.ts";

/** Fixtures get this modification time, so that a copy that loses it is noticed. */
const dated = "touch -d @1500000000";

/** Both clients print the response's body, and then its status on a line of its own. */
const curl = `method=$1 path=$2; shift 2; exec curl -s --fail-with-body --unix-socket "\${DOCKER_HOST#unix://}" -w "\\n%{http_code}" -X "$method" "http://docker$path" "$@"`;
const streamClient = join(checkout, "dist/conformance/differential/stream-client.js");

/** Files in the scratch directory, by the name with which commands refer to them. */
const files: Readonly<Record<string, string>> = {
  "api.sh": `printf '%s\\n' ${quote(curl)} >api.sh`,
  "stream.sh": `echo ${quote(`exec node "${streamClient}" "$@"`)} >stream.sh`,
  "app.conf": `echo port=80 >app.conf; chmod 664 app.conf; chown 1234:2345 app.conf; ${dated} app.conf`,
  site: `mkdir -p site/css site/empty; echo hello >site/index.html; echo p >'site/css/a b.css'; echo x >site/.hidden; ln site/index.html site/hard; ln -s index.html site/home; chmod 750 site/css; chown -R 1234:2345 site/css; ${dated} site/index.html`,
  "file.link": "echo linked >linked.txt; ln -s linked.txt file.link",
  "dir.link": "mkdir linked; echo inside >linked/inside; ln -s linked dir.link",
  "null.dev": "mknod -m 666 null.dev c 1 3",
  "queue.fifo": "mkfifo queue.fifo",
  "vars.env": `printf '# comment\\nFROM_FILE=a b\\nQUOTED="x"\\n\\nMODE=file\\nUNSET_HERE\\n' >vars.env`,
  "meta.labels": `printf 'from.file=1\\ntier=file\\n' >meta.labels`,
  inbox: "mkdir -m 777 inbox",
  "bundle.tar": `mkdir -p packed/bin; echo run >packed/bin/tool; chmod 4755 packed/bin/tool; ln -s bin/tool packed/tool; tar --owner 7 --group 8 --mtime @1500000000 -cf bundle.tar -C packed bin tool`,
};

/** dockerd 20.10 looks up the user of `docker cp -a` on the host, so the image has a user that Debian also has. */
const appFiles = [
  "echo www-data:x:33:33::/home/web:/bin/sh >>/etc/passwd",
  "printf 'www-data:x:33:\\nstaff:x:50:www-data\\naudio:x:29:\\n' >>/etc/group",
  "mkdir -p /home/web /app/sub /data /srv/store /var/cache",
  "echo a >/app/a.txt; echo readme >/app/sub/README; ln -s a.txt /app/link; ln -s /app /current",
  "echo seed >/data/seed; echo row >/srv/store/table; echo default >/app/config",
  "chown -R 33:33 /home/web /data /srv/store; chmod 750 /srv/store /var/cache; chmod 600 /app/config",
  `${dated} /app/a.txt /data/seed`,
].join("; ");

const serverChanges = [
  "USER www-data",
  "WORKDIR /app",
  "ENV MODE=image LANG=C.UTF-8",
  "VOLUME /srv/store",
  "EXPOSE 80 53/udp",
  "LABEL tier=image",
  'ENTRYPOINT ["env", "ENTERED=1"]',
].map((change) => `-c ${quote(change)}`);

function derive(image: string, changes: readonly string[]): string {
  const commit = ["docker commit -c 'CMD [\"sh\"]'", ...changes, "base", image].join(" ");
  return `docker run --name base busybox sh -c ${quote(appFiles)} && ${commit} && docker rm base`;
}

/** Images derived from busybox. Their registry is `localhost`, so a pull never leaves the node. */
export const images: Readonly<Record<string, string>> = {
  "localhost/app": derive("localhost/app", []),
  "localhost/server": derive("localhost/server", serverChanges),
};

function usedBy(scenario: Scenario, fixtures: Readonly<Record<string, string>>): string[] {
  const text = scenario.steps.map(commandOf).join("\n");
  return Object.entries(fixtures).flatMap(([name, command]) =>
    text.includes(name) ? [command] : [],
  );
}

/** Returns the commands that create the files that the scenario uses. */
export function fileSetup(scenario: Scenario): string[] {
  return usedBy(scenario, files);
}

/** Returns the whole scenario as lines that can be pasted into a root shell. */
export function scriptOf(scenario: Scenario, apiVersion: string): string[] {
  return [
    'cd "$(mktemp -d)"; chmod 755 .',
    ...usedBy(scenario, { $API: `API=${apiVersion}` }),
    ...usedBy(scenario, images),
    ...fileSetup(scenario),
    ...scenario.steps.map(commandOf),
  ];
}
