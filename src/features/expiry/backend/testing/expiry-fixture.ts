/** A simulated swarm to which tests deploy the stack `st`, with the controllers of lifetimes and volumes. */

import type { StackBackend, StackDefinition } from "../../../../backend/stacks.ts";
import type { ClockDoubt } from "../../../../lib/clock.ts";
import { networkRemovalController } from "../../../../manager/allocator/network-removal.ts";
import { findLifetime } from "../../../../manager/common/expiring-stacks.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { TableName, View } from "../../../../store/types.ts";
import { httpHostController } from "../../../http/control/hosts.ts";
import {
  defineStack,
  noOptions,
  StackFixture,
} from "../../../stacks/backend/testing/stack-fixture.ts";
import type { DeploymentJson } from "../../../stacks/model/stack-plan.ts";
import { backupController } from "../../../volumes/control/backups/controller.ts";
import { volumeDeclarationController } from "../../../volumes/control/declare.ts";
import { storeVolumeList } from "../../../volumes/control/node-lists.ts";
import { createLifetimeController } from "../../control/controller.ts";
import type { ExpiryRequest, StackLifetime } from "../../model/lifetime.ts";
import type { StackRemovalJson } from "../../model/stack-json.ts";

export const hourMs = 3_600_000;

export const previewFile = `
services:
  web:
    image: web:1
    secrets: [key]
    configs: [site]
    deploy: { labels: { shoal.http: "pr.example.com:80" } }
  db:
    image: db:1
    volumes: ["data:/data", "cache:/cache"]
volumes:
  data: { labels: { shoal.volume: follow } }
  cache:
secrets: { key: { file: key.txt } }
configs: { site: { file: site.conf } }
`;

export function definePreview(
  text: string,
  expires: ExpiryRequest,
  prune = false,
): StackDefinition {
  return { ...defineStack(text, prune), expires };
}

export class ExpiryFixture extends StackFixture {
  /** The leader's doubt about its clock. */
  readonly leaderClock: { doubt: ClockDoubt | null };

  constructor() {
    const leaderClock: ExpiryFixture["leaderClock"] = { doubt: null };
    const lifetimes = createLifetimeController({ findDoubt: () => leaderClock.doubt });
    const others = [volumeDeclarationController, backupController, httpHostController];
    super(1, [...others, networkRemovalController, lifetimes]);
    this.leaderClock = leaderClock;
  }

  view(): View {
    return this.cluster.store.view();
  }

  lifetime(): StackLifetime | undefined {
    return findLifetime(this.view(), "st");
  }

  async deployFor(expires: ExpiryRequest, text: string = previewFile): Promise<DeploymentJson> {
    const result = await this.backend.stacks.deploy(definePreview(text, expires), noOptions);
    await this.advance(1_000);
    return result;
  }

  advance(durationMs: number): Promise<void> {
    return this.cluster.clock.advance(durationMs);
  }

  /** Removes the services, as `docker stack rm` does first. */
  async removeServices(): Promise<void> {
    for (const { id } of [...this.view().table("services").by("stack", "st")]) {
      await this.backend.services.remove(id);
    }
    await this.advance(1_000);
  }

  /** Runs `shoal stack rm --volumes`, with nodes that have nothing to delete. */
  async remove(stacks: StackBackend = this.backend.stacks): Promise<StackRemovalJson> {
    const removal = stacks.remove("st");
    removal.catch(() => {});
    await this.advance(1_000);
    await this.reportFromReadyNodes();
    return await removal;
  }

  async reportFromReadyNodes(): Promise<void> {
    for (const row of [...this.view().table("stackLifetimes").all()]) {
      const nodeIds = row.nodeIds.filter((id) => this.cluster.node(id).state !== "ready");
      this.cluster.proposer.commit([updateRow("stackLifetimes", row, { nodeIds })]);
    }
    await this.advance(1_000);
  }

  /** Stores a node's list of volumes, given as their owners by name. */
  listVolumes(nodeId: string, owners: Readonly<Record<string, string>>): void {
    const volumes = Object.entries(owners).map(([name, stack]) => ({ name, stack }));
    const action = storeVolumeList({ volumes, isTruncated: false }, nodeId, this.view());
    this.cluster.proposer.commit(action === null ? [] : [action]);
  }

  /** Returns the tables that have a row with the stack's name or host name in it. */
  listTablesWithTraces(): readonly string[] {
    const tables = Object.keys(this.cluster.store.save().tables) as TableName[];
    return tables.filter((name) =>
      /"st"|"st_|pr\.example/.test(JSON.stringify([...this.view().table(name).all()])),
    );
  }
}
