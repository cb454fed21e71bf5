/** Runs a user's DNS job for one host. The host's row names the run, so a new leader continues it. */
import { after, type InstantMs, monotonic } from "../../../../lib/clock.ts";
import type { Service } from "../../../../model/service.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { DnsRecord } from "../../model/host.ts";
import { AttemptError } from "../attempt-error.ts";
import type { IssuerContext } from "../context.ts";
import { type JobAction, judgeRun, startRun } from "../decisions/dns-job.ts";
import { jobRunMs, minuteMs } from "../limits.ts";
import type { HostRecord } from "./host-record.ts";

export class JobRunner {
  readonly #context: IssuerContext;
  readonly #host: HostRecord;
  readonly #jobId: string;

  constructor(context: IssuerContext, host: HostRecord, jobId: string) {
    this.#context = context;
    this.#host = host;
    this.#jobId = jobId;
  }

  /** Resolves when the record is visible. */
  async present(value: string): Promise<void> {
    const { record } = this.#host.issuance;
    if (record !== undefined && record.value !== value) await this.cleanUp(record);
    else if (record?.phase === "visible") return;
    const visible = { ...(await this.#run("present", value)), phase: "visible" } as const;
    await this.#host.patch({ record: visible });
  }

  /** A record that stays does no harm, so a failure is only logged. */
  async cleanUp({ value }: DnsRecord): Promise<void> {
    try {
      await this.#run("cleanup", value);
    } catch (error) {
      if (!(error instanceof AttemptError)) throw error;
      const fields = { host: this.#host.name, value, error: error.message };
      this.#context.log.warn(fields, "the TXT record of a challenge was not removed");
    }
    await this.#host.patch({ record: undefined });
  }

  async #run(action: JobAction, value: string): Promise<DnsRecord> {
    const clock = monotonic(this.#context.clock);
    let deadline = after(clock.now(), jobRunMs);
    let startCount = 0;
    for (;;) {
      const { issuance } = this.#host.read();
      const view = this.#context.store.view();
      const service = view.table("services").get(this.#jobId);
      if (service?.job === undefined) throw new AttemptError("job", "the DNS job was removed");
      const { record } = issuance ?? {};
      // An update of the job replaces the run by one without the variables.
      const isOurs = record?.phase === action && record.iteration === service.job.iteration;
      const { kind, detail } = judgeRun(view, service);
      if (isOurs && kind === "complete") return record;
      const { name } = service.spec;
      const isLate = clock.now() >= deadline;
      if (isLate || (isOurs && kind === "failed")) {
        if (isOurs) await this.#stop(service);
        const late = `has not ended within ${jobRunMs / minuteMs} minutes`;
        const outcome = `${isOurs ? "" : "had another run that "}${isLate ? late : "has failed"}`;
        const advice = `see \`shoal service logs ${name}\``;
        throw new AttemptError("job", `the DNS job ${name} ${outcome}: ${detail}; ${advice}`);
      }
      if (kind !== "running" || (!isOurs && record?.iteration === service.job.iteration)) {
        const isStarted = await this.#start(service, action, value);
        if (isStarted && startCount++ === 0) deadline = after(clock.now(), jobRunMs);
        continue;
      }
      const reason = isOurs
        ? `waiting for the DNS job ${name} to create the record`
        : `waiting for another run of the DNS job ${name} to end`;
      if (action === "present" && issuance?.reason !== reason) await this.#host.patch({ reason });
      else await this.#waitForChange(deadline);
    }
  }

  #start(service: Service, phase: JobAction, value: string): Promise<boolean> {
    const job = startRun(service, phase, this.#host.name, value, this.#context.clock.now());
    const record = { jobId: service.id, value, phase, iteration: job.iteration };
    return this.#host.patchWith({ record }, updateRow("services", service, { job }));
  }

  /** Ends the run, which its restart policy would otherwise repeat without end. */
  async #stop(service: Service): Promise<void> {
    if (service.job === undefined || service.job.timedOutAt !== undefined) return;
    const job = { ...service.job, timedOutAt: this.#context.clock.now() };
    await this.#context.write([updateRow("services", service, { job })]);
  }

  #waitForChange(deadline: InstantMs): Promise<void> {
    const { store, clock, signal } = this.#context;
    return new Promise((resolve) => {
      const end = () => {
        unwatch();
        cancel();
        signal.removeEventListener("abort", end);
        resolve();
      };
      const unwatch = store.watch(({ changes }) => {
        const isRelevant = changes.some((change) =>
          change.table === "tasks"
            ? (change.after ?? change.before)?.serviceId === this.#jobId
            : ["services", "http", "httpHosts"].includes(change.table),
        );
        if (isRelevant) end();
      });
      const cancel = monotonic(clock).wakeAt(deadline, end);
      signal.addEventListener("abort", end);
    });
  }
}
