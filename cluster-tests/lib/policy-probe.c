// A server and clients for the network policy tests. A target has the form PROTOCOL,HOST,PORT,
// where PROTOCOL is tcp, udp, tcp6 or udp6.
//
//   serve [TARGET]          Checks TARGET first, if given. Responds on TCP 80 and 81 and on UDP 80,
//                           and reads from TCP 82 until the client closes. Logs to /tmp/log,
//                           and creates /tmp/ready once it listens.
//   check TARGET...         Prints "allowed", "denied" or "timeout" for each target.
//   hold TARGET             Stays connected, and appends "opened" and "closed" to /tmp/held.
//   send SOURCE TARGET HEX  Sends one datagram from the IPv4 address SOURCE.
//   rate TARGET             Prints the connections per second.
//   stream TARGET           Prints the bytes per second.
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static char buffer[128 * 1024];
static const double measure_seconds = 0.04;

static void append(const char *path, const char *line) {
  FILE *file = fopen(path, "a");
  fprintf(file, "%s\n", line);
  fclose(file);
}

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static struct addrinfo *resolve(const char *target) {
  char protocol[8], host[128], port[8];
  if (sscanf(target, "%7[^,],%127[^,],%7s", protocol, host, port) != 3) exit(2);
  struct addrinfo *found, hints = {
    .ai_family = protocol[3] == '6' ? AF_INET6 : AF_INET,
    .ai_socktype = protocol[0] == 't' ? SOCK_STREAM : SOCK_DGRAM,
  };
  int error = getaddrinfo(host, port, &hints, &found);
  if (error == 0) return found;
  fprintf(stderr, "cannot resolve %s: %s\n", target, gai_strerror(error));
  exit(2);
}

static const char *check(const struct addrinfo *to) {
  struct timeval timeout = {.tv_sec = 5};
  int fd = socket(to->ai_family, to->ai_socktype, 0);
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  if (to->ai_socktype == SOCK_DGRAM) {
    // A reused source port would belong to an earlier flow, which may lead to a stopped task.
    int port = 1024 + (long)(now() * 1000) % 60000;
    struct sockaddr_in6 from = {.sin6_family = to->ai_family, .sin6_port = htons(port)};
    bind(fd, (struct sockaddr *)&from, to->ai_addrlen);
  }
  int is_allowed = connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
                   (to->ai_socktype == SOCK_STREAM || write(fd, "?", 1) == 1) &&
                   read(fd, buffer, 1) == 1;
  const char *result = is_allowed ? "allowed" : errno == ECONNREFUSED ? "denied" : "timeout";
  close(fd);
  return result;
}

static struct pollfd listen_on(int type, int port) {
  struct sockaddr_in6 address = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
  int fd = socket(AF_INET6, type, 0);
  if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0) exit(2);
  if (type == SOCK_STREAM) listen(fd, 128);
  return (struct pollfd){.fd = fd, .events = POLLIN};
}

static void serve(void) {
  struct pollfd fds[] = {listen_on(SOCK_STREAM, 80), listen_on(SOCK_STREAM, 81),
                         listen_on(SOCK_STREAM, 82), listen_on(SOCK_DGRAM, 80)};
  signal(SIGCHLD, SIG_IGN);
  append("/tmp/ready", "");
  while (poll(fds, 4, -1) > 0) {
    for (int index = 0; index < 3; index++) {
      if (fds[index].revents == 0) continue;
      int client = accept(fds[index].fd, NULL, NULL);
      if (index < 2) send(client, "!", 1, MSG_NOSIGNAL);
      else if (fork() == 0) {
        while (read(client, buffer, sizeof buffer) > 0) {}
        _exit(0);
      }
      close(client);
    }
    if (fds[3].revents == 0) continue;
    struct sockaddr_in6 from;
    socklen_t size = sizeof from;
    ssize_t length = recvfrom(fds[3].fd, buffer, 100, 0, (struct sockaddr *)&from, &size);
    if (length > 1) {
      buffer[length] = 0;
      append("/tmp/log", buffer);
    }
    sendto(fds[3].fd, "!", 1, 0, (struct sockaddr *)&from, size);
  }
}

static int send_from(const char *source, const struct addrinfo *to, const char *hex) {
  struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = inet_addr(source)};
  int fd = socket(AF_INET, SOCK_DGRAM, 0), on = 1;
  size_t length = strlen(hex) / 2;
  for (size_t index = 0; index < length; index++) sscanf(hex + 2 * index, "%2hhx", buffer + index);
  return setsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &on, sizeof on) != 0 ||
         bind(fd, (struct sockaddr *)&from, sizeof from) != 0 ||
         sendto(fd, buffer, length, 0, to->ai_addr, to->ai_addrlen) < 0;
}

int main(int count, char **words) {
  const char *command = words[1];
  if (strcmp(command, "serve") == 0) {
    append("/tmp/log", count > 2 ? check(resolve(words[2])) : "started");
    serve();
    return 1;
  }
  if (strcmp(command, "check") == 0) {
    for (int index = 2; index < count; index++) puts(check(resolve(words[index])));
    return 0;
  }
  if (strcmp(command, "send") == 0) return send_from(words[2], resolve(words[3]), words[4]);
  const struct addrinfo *to = resolve(words[2]);
  double start = now(), total = 0;
  if (strcmp(command, "rate") == 0) {
    for (; now() - start < measure_seconds; total++) {
      if (check(to)[0] != 'a') return 1;
    }
  } else {
    int fd = socket(to->ai_family, SOCK_STREAM, 0);
    if (connect(fd, to->ai_addr, to->ai_addrlen) != 0) return 1;
    if (strcmp(command, "hold") == 0) {
      append("/tmp/held", "opened");
      if (read(fd, buffer, 1) <= 0) append("/tmp/held", "closed");
      return 0;
    }
    while (now() - start < measure_seconds) total += write(fd, buffer, sizeof buffer);
  }
  printf("%.0f\n", total / (now() - start));
  return 0;
}
