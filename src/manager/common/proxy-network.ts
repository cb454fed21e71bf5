/** Finds the network between the HTTP proxies and the tasks, and the addresses of the proxies on it. */
import { proxyContainerId } from "../../model/http-routes.ts";
import type { Network } from "../../model/network.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";

export function findHttpNetwork(view: View): Network | undefined {
  const [network] = view.table("networks").by("http", "yes");
  return network;
}

export function hasRoutedServices(view: View): boolean {
  return view.table("services").by("routed", "yes").next().done !== true;
}

export function isProxyTask({ attached }: Pick<Task, "attached">): boolean {
  return attached?.id === proxyContainerId;
}

/** Returns the task that reserves the address of the node's proxy. Only an entry node has one. */
export function findProxyTask(view: View, nodeId: string): Task | undefined {
  const tasks = view.table("tasks").by("http-proxy", nodeId);
  return [...tasks].find(({ status }) => !isTerminal(status.state));
}
