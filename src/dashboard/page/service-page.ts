/** The data that all sections of a service's page receive. */
import type { Propose } from "./dialog.ts";
import type { Overview, ServiceRow, TaskRow } from "./overview.ts";

export interface ServicePageProps {
  readonly service: ServiceRow;
  readonly tasks: readonly TaskRow[];
  readonly overview: Overview;
  /** The section in the URL, such as `logs`. It is empty for the default section. */
  readonly section: string;
  /** The task in the URL, or an empty string. */
  readonly taskId: string;
  readonly query: URLSearchParams;
  readonly propose: Propose;
}
