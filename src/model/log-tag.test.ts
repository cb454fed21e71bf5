/** Checks log tags against the results of Go's text/template on Docker's `logger.Info`. */
import { expect, test } from "vitest";
import { featureLevels } from "./feature-level.ts";
import { logDriverLevel, parseLogOptions, selectLogDetails } from "./log-options.ts";

const container = {
  id: "0123456789abcdef",
  name: "shop_web.2.task",
  imageId: "sha256:fedcba9876543210",
  imageRef: "busybox:1",
  entrypoint: ["sh", "-c"],
  args: ["sleep 1"],
  createdAt: Date.UTC(2026, 1, 3, 16, 5, 6, 70),
  labels: { "com.docker.swarm.service.name": "shop_web", app: "a&b" },
  env: ["A=1", "B=2"],
  logPath: "/logs/0123-json.log",
};
const driver = (tag: string) => ({ name: "json-file", options: { tag, labels: "app", env: "B" } });

const earlierTags = [
  ["{{.ID}} {{.FullID}} {{.Name}}", "0123456789ab 0123456789abcdef shop_web.2.task"],
  [
    "{{.ImageID}} {{.ImageFullID}} {{.ImageName}}",
    "fedcba987654 sha256:fedcba9876543210 busybox:1",
  ],
  ['json.Hostname/{{printf "%s split" .DaemonName}}', "json.Hostname/docker split"],
] as const;
const fullTags = [
  ['{{printf "%s/%s" (upper .ID) .DaemonName}}', "0123456789AB/docker"],
  ["{{.Hostname}}", "node1"],
  ["{{.Command}}", "sh -c sleep 1"],
  ["{{.ContainerName}} {{.ContainerID}}", "/shop_web.2.task 0123456789abcdef"],
  ["{{.ContainerEntrypoint}} {{.ContainerArgs}} {{.ContainerEnv}}", "sh [-c sleep 1] [A=1 B=2]"],
  ["{{.ContainerImageID}} {{.ContainerImageName}}", "sha256:fedcba9876543210 busybox:1"],
  ["{{.LogPath}} {{.Config.labels}}", "/logs/0123-json.log app"],
  ['{{index .ContainerLabels "com.docker.swarm.service.name"}}', "shop_web"],
  ['[{{index .ContainerLabels "none"}}] {{.ContainerLabels.none}}', "[] <no value>"],
  ['{{or .ContainerLabels.none .ContainerLabels.app "other"}}', "a&b"],
  ["{{(.ExtraAttributes nil).app}}", "a&b"],
  ["{{with .ExtraAttributes nil}}{{.B}} {{$.ID}}{{end}}", "2 0123456789ab"],
  ["{{range $k, $v := $.ExtraAttributes nil}}{{$k}}={{$v}},{{end}}", "B=2,app=a&b,"],
  ["{{json (.ExtraAttributes nil)}}", '{"B":"2","app":"a&b"}'],
  ["{{.ContainerCreated}}", "2026-02-03 16:05:06.07 +0000 UTC"],
  ["{{.ContainerCreated.Unix}} {{.ContainerCreated.UTC.Month}}", "1770134706 February"],
  ['{{.ContainerCreated.Format "2006-01-02T15:04:05.000Z07:00"}}', "2026-02-03T16:05:06.070Z"],
  ['{{"Mon Jan _2 3:4PM 06" | .ContainerCreated.Format}}', "Tue Feb  3 4:5PM 26"],
  ['{{index (split .Name ".") 0}}/{{index (split .Name ".") 1}}', "shop_web/2"],
  ['{{join (split .ImageName ":") "-" | upper}} {{lower "A"}} {{title "a b"}}', "BUSYBOX-1 a A B"],
  ["{{pad .DaemonName 1 2}}{{truncate .ID 4}} {{slice .Name 5 8}}", " docker  0123 web"],
  ['{{html "<&>"}} {{urlquery "a b/~"}} {{js "a=\'"}}', "&lt;&amp;&gt; a+b%2F~ a\\u003D\\'"],
] as const;

test.each([...earlierTags, ...fullTags])("the tag %s is %s", (tag, expected) => {
  expect(parseLogOptions(driver(tag))).not.toBeNull();
  expect(selectLogDetails(driver(tag), container, "node1", () => false)["tag"]).toBe(expected);
});

test("only a tag that an earlier release refuses needs upgraded nodes", () => {
  const levels = (tags: readonly (readonly string[])[]) =>
    new Set(tags.map(([tag = ""]) => logDriverLevel(driver(tag))));
  expect(levels(earlierTags)).toEqual(new Set([featureLevels.initial]));
  expect(levels(fullTags)).toEqual(new Set([featureLevels.teams]));
});

test.each([
  ["{{.Nope}}", "can't evaluate field Nope"],
  ["{{.constructor}}", "can't evaluate field constructor"],
  ["{{.ContainerName.Length}}", "can't evaluate field Length"],
  ["{{.ExtraAttributes}}", "wrong number of args for ExtraAttributes: want 1 got 0"],
  ["{{.ContainerID 1}}", "ContainerID is not a method but has arguments"],
  ['{{pad "a" 0 1000000000}}', "the padding must be between 0 and"],
  ['{{$a := printf "%60000s" ""}}{{join (split $a "") $a}}', "the result has more than"],
])("the tag %s is refused", (tag, message) => {
  expect(() => parseLogOptions(driver(tag))).toThrow(message);
});
