/** A metrics history without data. */
import type { HistoryBackend, HistoryQuery } from "../../backend/history.ts";

const toRange = ({ since, until }: HistoryQuery) => ({
  Since: since ?? 0,
  Until: until ?? (since ?? 0) + 3_600,
  Warnings: [],
});

export const fakeHistory: HistoryBackend = {
  series: async (query) => ({ ...toRange(query), Step: 60, Series: [] }),
  paths: async (query) => ({ ...toRange(query), Slowest: [], Failing: [] }),
  events: async (query) => ({ ...toRange(query), Events: [] }),
  sizing: async () => [],
};
