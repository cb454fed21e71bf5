/*
 * Holds leases on two files, so that a process that opens one of them waits. It prints a line when
 * that happens, and lets the process go on to the other file when it reads a line.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>

int main(int argc, char **argv) {
  if (argc != 3) return 2;
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGIO);
  sigprocmask(SIG_BLOCK, &signals, NULL);
  int files[] = {open(argv[1], O_RDWR | O_CREAT, 0600), open(argv[2], O_RDWR | O_CREAT, 0600)};
  if (fcntl(files[0], F_SETLEASE, F_WRLCK) < 0) return perror("lease"), 1;
  setbuf(stdout, NULL);
  puts("ready");
  for (int held = 0, received;; held = !held) {
    sigwait(&signals, &received);
    puts("reached");
    if (getchar() == EOF) return 0;
    if (fcntl(files[!held], F_SETLEASE, F_WRLCK) < 0) return perror("lease"), 1;
    fcntl(files[held], F_SETLEASE, F_UNLCK);
  }
}
