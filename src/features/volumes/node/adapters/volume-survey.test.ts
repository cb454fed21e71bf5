import { expect, test } from "vitest";
import { EngineFixture } from "../../../../engine/testing/engine-fixture.ts";
import { aMount, aTaskSpec } from "../../../../model/testing/rows.ts";
import { settle } from "../../../../worker/testing/fake-clock.ts";
import { VolumeSurvey } from "./volume-survey.ts";

test("it reports a database soon after its files appear, and its container until that stops", async () => {
  const fixture = await EngineFixture.open();
  const { engine, clock } = fixture;
  const survey = new VolumeSurvey(engine.volumes, clock);
  const changed: string[] = [];
  const stop = survey.watch((name) => changed.push(name));
  const mounts = [aMount({ kind: "volume", source: "db" })];
  const id = await fixture.create(
    {},
    { spec: { ...aTaskSpec().container, image: "busybox", mounts } },
  );
  await engine.control.start(id);
  const describe = async () => (await survey.describeAll()).get("db");
  expect(await describe()).toEqual({});

  fixture.files.push("/volumes/db/PG_VERSION");
  await clock.advance(1_000);
  expect(await describe()).toEqual({
    database: "PostgreSQL",
    containers: [{ name: "web", project: "" }],
  });
  await engine.remove(id, true);
  await settle();
  expect(await describe()).toEqual({ database: "PostgreSQL" });
  expect(changed).toEqual(["db", "db"]);
  stop();
});
