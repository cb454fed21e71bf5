import { expect, test } from "vitest";
import { command, writesAfter } from "../../src/lib/advice.ts";
import { toDiagnosisJson } from "../../src/model/diagnosis.ts";
import { listOffers, readOffers } from "./advice.ts";
import { RowLedger } from "./rows.ts";

const at = (time: string) => Date.parse(`2027-01-01T${time}Z`);

test("each command has the loss that its own clause announces", () => {
  const advice =
    'run "shoal volume promote db" for the copy of 2027-01-01T10:00:01Z or "shoal volume restore db" for the backup of 2027-01-01T02:30:01Z, or "shoal volume forget db" to start without the data; ' +
    'run "docker node rm w1"; it has been down since 2027-01-01T10:01:00Z';
  const offers = [
    { line: "shoal volume promote db", lossAfter: at("10:00:00") },
    { line: "shoal volume restore db", lossAfter: at("02:30:00") },
    { line: "shoal volume forget db", lossAfter: Number.NEGATIVE_INFINITY },
    { line: "docker node rm w1", lossAfter: Number.POSITIVE_INFINITY },
  ];
  expect(readOffers(advice)).toEqual(offers);
  expect(readOffers(JSON.stringify({ Notice: advice, Again: advice }))).toEqual(offers);
});

test("an announced loss covers neither earlier rows nor those after its command", async () => {
  const verify = (present: string) => {
    const ledger = new RowLedger("shop");
    for (const time of [1, 2, 3]) ledger.acknowledge(`row-${time}`, time);
    ledger.allowLoss(2, 2);
    return ledger.verify(async () => present);
  };
  await expect(verify("row-1\nrow-3")).resolves.toBeUndefined();
  await expect(verify("row-1")).rejects.toThrow("row-3");
  await expect(verify("row-3")).rejects.toThrow("row-1");
});

test("an action has its loss, and a command without an action breaks the promise", () => {
  const promote = command("volume promote", "db", { loses: writesAfter(at("10:00:01.500")) });
  const Diagnosis = toDiagnosisJson(promote, "waiting");
  const offer = { line: "shoal volume promote db", lossAfter: at("10:00:00") };
  expect(listOffers({ Advice: promote.text, Diagnosis })).toEqual([offer]);
  expect(() => listOffers({ Advice: 'Run "shoal node ls".', Diagnosis })).toThrow("is only text");
});
