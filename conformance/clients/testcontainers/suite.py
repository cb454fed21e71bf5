"""Tests an engine with Testcontainers for Python. `script/conformance testcontainers` runs it."""

import unittest
from pathlib import Path
from urllib.request import urlopen

from testcontainers.compose import DockerCompose
from testcontainers.core.container import DockerContainer, ExecConfig
from testcontainers.core.image import DockerImage
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import (
    ExecWaitStrategy,
    HealthcheckWaitStrategy,
    HttpWaitStrategy,
    LogMessageWaitStrategy,
)

SERVE = "sleep 0.5; echo page > /www/index.html; exec httpd -f -h /www"
PROBE = ["wget", "-qO-", "http://127.0.0.1"]


def shell(script="sleep 600", **options):
    return DockerContainer("busybox:latest", command=["sh", "-c", script], **options)


def server(image):
    return DockerContainer(image).with_exposed_ports(80).waiting_for(HttpWaitStrategy(80))


def output(container, script):
    return container.exec(["sh", "-c", script]).output.decode()


def get(host, port):
    with urlopen(f"http://{host}:{port}", timeout=30) as response:
        return response.read().decode()


def page(container):
    return get(container.get_container_host_ip(), container.get_exposed_port(80))


class Suite(unittest.TestCase):
    def test_copies_into_a_container(self):
        with shell().with_copy_into_container(b"before", "/new/a", 0o750) as container:
            container.copy_into_container(Path("project/Dockerfile"), "/tmp/file")
            script = "cat /new/a; stat -c %a /new/a; head -c 4 /tmp/file"
            self.assertEqual(output(container, script), "before750\nFROM")

    def test_copies_out_of_a_container(self):
        with shell() as container:
            output(container, "echo inside > /tmp/file")
            container.copy_from_container("/tmp/file", Path("copied"))
            self.assertEqual(Path("copied").read_text(), "inside\n")

    def test_runs_a_command(self):
        with shell().with_env("A", "b") as container:
            command = ["sh", "-c", "echo $(id -un) $PWD $A; exit 3"]
            result = container.exec(ExecConfig(command=command, user="nobody", workdir="/tmp"))
            self.assertEqual((result.exit_code, result.output), (3, b"nobody /tmp b\n"))

    def test_waits_for_a_message_and_reads_the_log(self):
        definition = shell("echo out; sleep 0.5; echo ready >&2; sleep 600")
        with definition.waiting_for(LogMessageWaitStrategy("ready")) as container:
            self.assertEqual(container.get_logs(), (b"out\n", b"ready\n"))

    def test_waits_for_a_server_and_maps_its_port(self):
        health = {"test": ["CMD", *PROBE], "interval": 200_000_000, "retries": 100}
        for strategy in [HttpWaitStrategy(80), ExecWaitStrategy(PROBE), HealthcheckWaitStrategy()]:
            definition = shell(SERVE, healthcheck=health).with_exposed_ports(80)
            with self.subTest(type(strategy).__name__), definition.waiting_for(strategy) as web:
                self.assertEqual(page(web), "page\n")

    def test_connects_containers_by_alias(self):
        with Network() as network:
            web = shell(SERVE).with_network(network).with_network_aliases("web")
            with web.waiting_for(ExecWaitStrategy(PROBE)), shell().with_network(network) as client:
                self.assertEqual(output(client, "wget -qO- http://web"), "page\n")

    def test_builds_without_buildkit(self):
        with DockerImage("project", tag="built:python", buildargs={"BUILDER": "Python"}) as image:
            with server(str(image)) as container:
                self.assertEqual(page(container), "built by Python\n")

    def test_builds_with_buildkit_through_compose(self):
        with DockerCompose("project", build=True) as project:
            address = project.get_service_host_and_port("web", 80)
            self.assertEqual(get(*address), "built by Compose\n")

    def test_commits_a_container_with_changes(self):
        with shell() as container:
            output(container, "echo saved > /file")
            changes = 'ENV A=b\nWORKDIR /tmp\nCMD ["sleep", "601"]'
            container.get_wrapped_container().commit("committed", "python", changes=changes)
        with DockerContainer("committed:python") as copy:
            script = "echo $A $PWD $(cat /file) $(xargs -0 < /proc/1/cmdline)"
            self.assertEqual(output(copy, script), "b /tmp saved sleep 601\n")


unittest.main()
