"""deploy/compose, by Docker Compose on Podman."""

import os
import re
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import redis
from kafka import KafkaConsumer, KafkaProducer

from backups import flush_and_restore
from common import IMAGES, Writer, check_tls, package, released, sh, wait_for, whole

IMAGE = package("primacy-*-image.tar")
WEST_SERVER = ("10.213.7.13", 6379)


def setUpModule():
    os.environ.update(
        DOCKER_HOST="unix:///run/podman.sock",
        REDIS_IMAGE="localhost/valkey:test",
        KAFKA_IMAGE="localhost/kafka:test",
    )
    for image in (IMAGE, IMAGES / "valkey.tar", IMAGES / "kafka.tar"):
        sh(f"podman load -i {image}")
    engine = subprocess.Popen(["podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"]])
    unittest.addModuleCleanup(lambda: (engine.terminate(), engine.wait()))
    wait_for("the engine", Path("/run/podman.sock").exists)


def compose(words, check=True):
    return sh(f"docker-compose {words}", check, cwd="deploy/compose")


def primacy(words):
    return compose(f"exec -T west-node primacy {words}")


class Compose(unittest.TestCase):
    def setUp(self):
        self.addCleanup(compose, "--profile kafka down --volumes")

    def test_a_site_is_killed_and_comes_back(self):
        began = time.monotonic()
        compose("up -d")
        password = compose("exec -T load cat /secrets/app.password").stdout.strip()
        gates = [("127.0.0.1", port) for port in (6401, 6402, 6403)]
        writer = Writer(gates, password)
        serves_after = writer.acknowledged[0][1] - began
        print(f"  the first write passed {serves_after:.1f} s after `up`")
        self.assertLess(serves_after, 30)
        wait_for("a status without a remark", lambda: not whole(primacy)["notes"])
        files = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("ca.crt", "client-exporter.crt", "client-exporter.key"):
            (files / name).write_text(compose(f"exec -T load cat /secrets/admin/{name}").stdout)
        check_tls(WEST_SERVER, gates[2], password, files / "ca.crt", files / "client-exporter")

        def gate_of_sentinel():
            """Another container asks for the primary, and writes there."""
            client = f"exec -T -e REDISCLI_AUTH={password} load timeout 10 redis-cli -e"
            named = compose(f"{client} -h west -p 26379 SENTINEL GET-MASTER-ADDR-BY-NAME features")
            host, port = named.stdout.split()
            compose(f"{client} -h {host} -p {port} SET by-sentinel 1")
            return f"{host}:{port}"

        wait_for("the gate of east", lambda: gate_of_sentinel() == "east:6400")
        compose("kill east")
        writer.goes_on()
        wait_for("another gate", lambda: gate_of_sentinel() in ("north:6400", "west:6400"))
        self.assertRegex(compose("exec -T north-redis cat /etc/hosts").stdout, r"(?m)\seast$")
        compose("up -d --no-recreate")
        self.assertNotEqual(whole(primacy)["primary"]["site"], "east")
        writer.finish("a killed site")
        load = compose("logs --tail 1 load").stdout
        self.assertTrue(re.search(r" [1-9]\d* acknowledged, 0 lost", load), load)

        def warnings():
            findings = whole(primacy)["assessment"]["findings"]
            return [finding for finding in findings if finding["code"] == "memory_unbounded"]

        sh("podman update --memory 1g --memory-swap 1g primacy-north-redis-1")
        command = wait_for("the limit of the container", warnings)[0]["remedies"][0]["command"]
        for site in ("east", "north", "west"):
            compose(f"exec -T {site}-node {command}")
        wait_for("the warning to go", lambda: not warnings())

        writer = Writer(gates, password)
        compose("down")
        with_backup = "-f compose.yaml -f backup.yaml"
        self.addCleanup(compose, f"{with_backup} down --volumes")
        compose(f"{with_backup} up -d")
        whole(primacy)
        self.assertEqual(wait_for("the limit", lambda: writer.gate.info("memory"))["maxmemory"], 496 << 20)
        writer.finish("down and up")
        flush_and_restore(primacy, redis.Redis(*gates[0], password=password, socket_timeout=10))

    def test_volumes_of_0_6_0_keep_their_plain_servers(self):
        program = released() / "primacy"
        compose("create")
        volume = sh("podman volume inspect primacy_secrets --format '{{.Mountpoint}}'").stdout.strip()
        sh(f"{program} init --sites east=east,north=north,west=west --rtt 1ms --dir {volume}")
        sh(f"chown -R 10001:10001 {volume}")
        compose("up -d")
        wait_for("a status without a remark", lambda: not whole(primacy)["notes"])
        password = Path(volume, "app.password").read_text().strip()
        self.assertTrue(redis.Redis(*WEST_SERVER, password=password).ping())
        writer = Writer([("127.0.0.1", 6403)], password)
        wait_for("a switchover", lambda: primacy("switchover features"))
        writer.finish("a switchover between plain servers")

    def test_the_commands_of_the_manual_work_in_their_order(self):
        self.addCleanup(compose, "-f compose.yaml -f backup.yaml down --volumes")
        blocks = Path("deploy/manual/compose.md").read_text().split("```\n")[1::2]
        typed = "".join(blocks).partition("-image.tar\n")[2].replace("docker compose", "docker-compose")
        # A person watches the load until it writes again.
        watch = "logs -f --tail 0 load | grep -m 1 writing"
        script = (
            f"set -e\nexport COMPOSE_FILE=compose.yaml:backup.yaml\n{typed.replace('logs -f load', watch)}"
        )
        said = sh(script, stdin=subprocess.DEVNULL).stdout
        first_status = said.partition("\nOK\n")[0]
        self.assertIn("3/3 nodes", first_status)
        self.assertNotRegex(first_status, r"(?im)^\s*(risk|warning)\b|at risk")
        self.assertRegex(said, r"(?s) 0 lost.*served by east-a.*hello\n$")

    def test_kafka_follows_a_switchover(self):
        compose("--profile kafka up -d")
        wait_for("the Kafka group", lambda: primacy("switchover events --dry-run"), 240)
        compose("kill north")
        compose("--profile kafka up -d --no-recreate")
        template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        address = sh(f"podman inspect primacy-west-1 --format '{template}'")
        with open("/etc/hosts", "a") as hosts:
            hosts.write(f"{address.stdout.strip()} west\n")
        wait_for("the Kafka group", lambda: primacy("switchover events --dry-run"), 240)
        producer = KafkaProducer(bootstrap_servers="west:9100", acks="all")
        self.addCleanup(producer.close)
        for number in range(100):
            producer.send("orders", str(number).encode()).get(60)
        wait_for("the switchover", lambda: primacy("switchover events --to north"))
        consumer = KafkaConsumer(
            "orders", bootstrap_servers="west:9100", auto_offset_reset="earliest", consumer_timeout_ms=60_000
        )
        self.addCleanup(consumer.close)
        self.assertEqual([int(next(consumer).value) for _ in range(100)], list(range(100)))


class Image(unittest.TestCase):
    def test_it_has_no_shell_and_does_not_run_as_root(self):
        size, user = sh(
            "podman image inspect --format '{{.Size}} {{.User}}' $(podman images -q primacy)"
        ).stdout.split()
        print(f"  the image has {int(size) / 1e6:.1f} MB")
        self.assertEqual(user, "10001:10001")
        self.assertEqual(os.listdir(IMAGE.parent / "image/root/usr/bin"), ["primacy"])
