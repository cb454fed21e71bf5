/*
 * Increments a counter in a mapped file without ever calling msync, so that most writes change no
 * timestamp. It prints the value that it finds, and on SIGTERM the value that it leaves.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

static volatile sig_atomic_t stopping;

static void stop(int signal) {
  stopping = signal;
}

int main(int argc, char **argv) {
  struct stat status;
  int file = argc == 2 ? open(argv[1], O_RDWR | O_CREAT, 0644) : -1;
  if (file < 0 || fstat(file, &status) != 0) return 1;
  if (status.st_size == 0 && ftruncate(file, 4096) != 0) return 1;
  volatile long *counter = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (counter == MAP_FAILED) return 1;
  signal(SIGTERM, stop);
  printf("found %ld\n", *counter);
  fflush(stdout);
  while (!stopping) {
    ++*counter;
    usleep(5000);
  }
  printf("left %ld\n", *counter);
  return 0;
}
