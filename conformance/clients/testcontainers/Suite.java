import com.github.dockerjava.api.model.HealthCheck;
import java.io.File;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.testcontainers.containers.ComposeContainer;
import org.testcontainers.containers.ExecConfig;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.output.OutputFrame.OutputType;
import org.testcontainers.containers.output.WaitingConsumer;
import org.testcontainers.containers.startupcheck.OneShotStartupCheckStrategy;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.ImageFromDockerfile;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.utility.MountableFile;

/** Tests an engine with Testcontainers for Java. `script/conformance testcontainers` runs it. */
public class Suite {
  static final String SERVE = "sleep 0.5; echo page > /www/index.html; exec httpd -f -h /www";
  static final String PROBE = "wget -qO- http://127.0.0.1";
  static int failures = 0;

  interface Test {
    void run() throws Exception;
  }

  interface ContainerTest {
    void run(GenericContainer<?> container) throws Exception;
  }

  public static void main(String[] args) {
    check(
        "copies content and files into a container",
        shell("sleep 600")
            .withCopyToContainer(Transferable.of("before", 0100750), "/new/a")
            .withCopyFileToContainer(MountableFile.forHostPath("project"), "/project"),
        container -> {
          container.copyFileToContainer(Transferable.of("after"), "/new/b");
          var script = "cat /new/a /new/b; stat -c %a /new/a; ls /project/Dockerfile";
          expect(output(container, script), "beforeafter750\n/project/Dockerfile\n");
        });
    check(
        "copies a file out of a container",
        shell("sleep 600"),
        container -> {
          output(container, "echo inside > /tmp/file");
          container.copyFileFromContainer("/tmp/file", "copied-by-java");
          expect(Files.readString(Path.of("copied-by-java")), "inside\n");
        });
    check(
        "runs a command with a user, a directory and variables",
        shell("sleep 600"),
        container -> {
          String[] command = {"sh", "-c", "echo $(id -un) $PWD $A; echo error >&2; exit 3"};
          var exec = ExecConfig.builder().user("nobody").workDir("/tmp").envVars(Map.of("A", "b"));
          var result = container.execInContainer(exec.command(command).build());
          expect(
              List.of(result.getStdout(), result.getStderr(), result.getExitCode()),
              List.of("nobody /tmp b\n", "error\n", 3));
        });
    check(
        "waits for a message, and reads and follows the log",
        shell("echo out; sleep 0.5; echo ready >&2; sleep 600")
            .waitingFor(Wait.forLogMessage("ready\n", 1)),
        container -> {
          expect(container.getLogs(OutputType.STDOUT), "out\n");
          var log = new WaitingConsumer();
          container.followOutput(log);
          output(container, "echo later > /proc/1/fd/1");
          log.waitUntil(frame -> frame.getUtf8String().equals("later\n"), 30, TimeUnit.SECONDS);
        });
    var health =
        new HealthCheck()
            .withTest(List.of("CMD-SHELL", PROBE))
            .withInterval(200_000_000L)
            .withRetries(100);
    for (var strategy :
        List.of(
            Wait.forListeningPort(),
            Wait.forHttp("/"),
            Wait.forSuccessfulCommand(PROBE),
            Wait.forHealthcheck())) {
      check(
          "maps a port and waits with " + strategy.getClass().getSimpleName(),
          shell(SERVE)
              .withExposedPorts(80)
              .withCreateContainerCmdModifier(create -> create.withHealthcheck(health))
              .waitingFor(strategy),
          container -> expect(get(container), "page\n"));
    }
    check(
        "waits for a container to finish",
        shell("echo done").withStartupCheckStrategy(new OneShotStartupCheckStrategy()),
        container -> expect(container.getLogs(), "done\n"));
    try (var network = Network.newNetwork()) {
      check(
          "connects containers by alias",
          shell(SERVE).withExposedPorts(80).withNetwork(network).withNetworkAliases("web"),
          server -> {
            try (var client = shell("sleep 600").withNetwork(network)) {
              client.start();
              expect(output(client, "wget -qO- http://web"), "page\n");
            }
          });
    }
    check(
        "builds without BuildKit",
        new GenericContainer<>(
                new ImageFromDockerfile()
                    .withFileFromPath(".", Path.of("project"))
                    .withBuildArg("BUILDER", "Java"))
            .withExposedPorts(80),
        container -> expect(get(container), "built by Java\n"));
    // The library itself has only the classic builder.
    report(
        "builds with BuildKit through Compose",
        () -> {
          try (var project = new ComposeContainer(new File("project/compose.yaml"))) {
            project.withBuild(true).start();
            var web = project.getContainerByServiceName("web-1").orElseThrow();
            expect(web.execInContainer("cat", "/www/index.html").getStdout(), "built by Compose\n");
          }
        });
    check(
        "commits a container with changes",
        shell("sleep 600"),
        container -> {
          output(container, "echo saved > /file");
          var commit = container.getDockerClient().commitCmd(container.getContainerId());
          commit.withRepository("committed").withTag("java").withEnv("A=b").withWorkingDir("/tmp");
          commit.withCmd("sleep", "601").exec();
          try (var copy = new GenericContainer<>("committed:java")) {
            copy.start();
            var script = "echo $A $PWD $(cat /file) $(xargs -0 < /proc/1/cmdline)";
            expect(output(copy, script), "b /tmp saved sleep 601\n");
          }
        });
    System.exit(failures == 0 ? 0 : 1);
  }

  /** Starts the container, runs the test and removes the container. */
  static void check(String name, GenericContainer<?> container, ContainerTest test) {
    report(
        name,
        () -> {
          try (container) {
            container.start();
            test.run(container);
          }
        });
  }

  static void report(String name, Test test) {
    try {
      test.run();
      System.out.println("ok " + name);
    } catch (Exception | AssertionError error) {
      failures++;
      System.out.println("FAILED " + name);
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        System.out.println("  " + cause);
      }
    }
  }

  static void expect(Object actual, Object expected) {
    if (!expected.equals(actual)) throw new AssertionError(actual + " instead of " + expected);
  }

  static GenericContainer<?> shell(String script) {
    return new GenericContainer<>("busybox:latest").withCommand("sh", "-c", script);
  }

  static String output(GenericContainer<?> container, String script) throws Exception {
    return container.execInContainer("sh", "-c", script).getStdout();
  }

  static String get(GenericContainer<?> container) throws Exception {
    var url = URI.create("http://" + container.getHost() + ":" + container.getMappedPort(80));
    try (var body = url.toURL().openStream()) {
      return new String(body.readAllBytes());
    }
  }
}
