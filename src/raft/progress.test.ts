/** Checks the leader's flow control in the probe, replicate and snapshot states. */
import { describe, expect, test } from "vitest";
import { Inflights, Progress } from "./progress.ts";

function progress(match: number, next: number): Progress {
  return new Progress("a", match, next, false, new Inflights(3, 100));
}

describe("Inflights", () => {
  test("enforces the message limit and frees entries up to an index", () => {
    const window = new Inflights(3, 1000);
    for (const index of [5, 7, 9]) window.add(index, 1);
    expect(window.isFull()).toBe(true);
    window.freeThrough(7);
    expect([window.count, window.isFull()]).toEqual([1, false]);
    window.freeThrough(100);
    expect(window.count).toBe(0);
  });

  test("enforces the byte limit", () => {
    const window = new Inflights(10, 100);
    window.add(1, 99);
    expect(window.isFull()).toBe(false);
    window.add(2, 99);
    expect(window.isFull()).toBe(true);
    expect(() => window.add(3, 1)).toThrow("open window");
  });

  test("stays within its limits over a long stream", () => {
    const window = new Inflights(4, 1_000);
    for (let index = 1; index <= 1000; index += 1) {
      if (window.isFull()) window.freeThrough(index - 3);
      window.add(index, 10);
      expect(window.count).toBeLessThanOrEqual(4);
    }
  });
});

describe("Progress", () => {
  test("in probe sends one append with entries, then waits for an answer", () => {
    const peer = progress(0, 5);
    peer.recordSent(2, 20);
    expect([peer.isPaused(), peer.next]).toEqual([true, 5]);
    expect(peer.maybeUpdate(6)).toBe(true);
    expect([peer.isPaused(), peer.match, peer.next]).toEqual([false, 6, 7]);
  });

  test("in replicate streams until its window is full", () => {
    const peer = progress(4, 5);
    peer.becomeReplicate();
    peer.recordSent(1, 10);
    peer.recordSent(1, 10);
    expect([peer.isPaused(), peer.next]).toEqual([false, 7]);
    peer.recordSent(1, 10);
    expect([peer.isPaused(), peer.next]).toEqual([true, 8]);
  });

  test("in snapshot sends nothing, and then resumes after the snapshot", () => {
    const peer = progress(2, 3);
    peer.becomeSnapshot(10);
    expect(peer.isPaused()).toBe(true);
    peer.becomeProbe();
    expect([peer.state, peer.match, peer.next]).toEqual(["probe", 2, 11]);
  });

  test("resumes from the match index if the snapshot was lost", () => {
    const peer = progress(2, 3);
    peer.becomeSnapshot(10);
    peer.pendingSnapshot = 0;
    peer.becomeProbe();
    expect(peer.next).toBe(3);
  });

  test.each([
    { state: "probe", refused: 9, hint: 4, told: true, next: 5 },
    { state: "probe", refused: 9, hint: 20, told: true, next: 9 },
    { state: "probe", refused: 9, hint: 0, told: true, next: 4 },
    { state: "probe", refused: 7, hint: 4, told: false, next: 10 },
    { state: "replicate", refused: 9, hint: 4, told: true, next: 4 },
    { state: "replicate", refused: 3, hint: 4, told: false, next: 10 },
  ])(
    "in $state, a rejection at $refused with hint $hint sets next to $next",
    ({ state, refused, hint, told, next }) => {
      const peer = progress(3, 10);
      if (state === "replicate") {
        peer.becomeReplicate();
        peer.next = 10;
      }
      expect(peer.maybeDecrementTo(refused, hint)).toBe(told);
      expect(peer.next).toBe(next);
    },
  );

  test("sends a commit index only once, and only if the peer can use it", () => {
    const peer = progress(4, 5);
    expect(peer.canLearnCommit(3)).toBe(true);
    peer.sentCommitThrough(3);
    expect([peer.canLearnCommit(3), peer.canLearnCommit(4)]).toEqual([false, true]);
    peer.sentCommitThrough(9);
    expect(peer.canLearnCommit(10)).toBe(false);
  });
});
