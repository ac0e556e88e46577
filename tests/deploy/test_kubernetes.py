"""The Helm chart on a real Kubernetes with one node."""

import base64
import contextlib
import http.server
import json
import os
import signal
import tempfile
import threading
import unittest
import urllib.request
from pathlib import Path

import redis

from common import IMAGES, Writer, package, sh, wait_for, whole

CHART = package("primacy-*.tgz")
VALKEY = "--set redis.image.repository=localhost/valkey,redis.image.tag=test"
PLANNED_PAUSE_MAX_S = 0.3
UNPLANNED_PAUSE_MAX_S = 5


def setUpModule():
    os.environ["KUBECONFIG"] = "/var/lib/k8s/kubeconfig"
    sh("tests/deploy/kubernetes")
    for image in (package("primacy-*-image.tar"), IMAGES / "valkey.tar"):
        sh(f"ctr -n k8s.io images import {image}")
    # There is no provisioner.
    for number in range(16):
        path = Path(f"/var/lib/k8s/volume-{number}")
        path.mkdir()
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        spec = {
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        volume = {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": path.name},
            "spec": spec,
        }
        sh("kubectl create -f -", input=json.dumps(volume))


class Release:
    def __init__(self, namespace):
        self.namespace = namespace

    def kubectl(self, words):
        return sh(f"kubectl -n {self.namespace} {words}")

    def helm(self, words):
        return sh(f"helm -n {self.namespace} {words}")

    def install(self, options=""):
        self.helm(f"upgrade --install primacy {CHART} --create-namespace {VALKEY} {options}")

    def remove(self):
        self.kubectl("delete statefulset primacy")
        self.kubectl("delete pods --all --force")

    def get(self, kind, name):
        return json.loads(self.kubectl(f"get {kind} {name} -o json").stdout)

    def primacy(self, words):
        return self.kubectl(f"exec primacy-0 -c node -- primacy {words}")

    def address(self):
        return self.get("service", "primacy")["spec"]["clusterIP"]

    def password(self, secret="primacy"):
        return base64.b64decode(self.get("secret", secret)["data"]["app.password"]).decode().strip()

    def rolled_out(self):
        self.kubectl("rollout status statefulset/primacy --timeout 9m")

    def whole(self):
        self.kubectl("wait --for condition=Ready pod -l app.kubernetes.io/name=primacy --timeout 5m")
        return whole(self.primacy)


class OneCluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.release = Release("one")
        cls.release.install("--wait")
        cls.addClassCleanup(cls.release.remove)

    def setUp(self):
        self.primary = f"primacy-{'abc'.index(self.release.whole()['primary']['site'])}"

    def writer(self):
        writer = Writer([(self.release.address(), 6379)], self.release.password())
        self.addCleanup(writer.stops.set)
        return writer

    def finish(self, writer, event):
        self.release.rolled_out()
        self.release.whole()
        return writer.finish(event)

    def test_a_new_installation_passes_its_test_and_answers_as_sentinel(self):
        self.release.helm("test primacy")
        wait_for("a status without a remark", lambda: not self.release.whole()["notes"])
        sentinel = redis.Redis(self.release.address(), 26379, password=self.release.password())
        self.assertTrue(sentinel.sentinel_masters()["features"]["ip"].startswith(f"{self.primary}."))

    def test_an_upgrade_with_a_mistake_is_refused(self):
        for options, says in (
            ("redis.settings=durabilty=1", "pre-upgrade"),
            ("clusterName=x", "cannot change"),
        ):
            with self.assertRaisesRegex(AssertionError, says):
                self.release.install(f"--set {options}")
        self.assertIn("did you mean durability", self.release.kubectl("logs primacy-check").stdout)
        self.release.install()

    def test_deleted_pod_of_the_primary(self):
        writer, before = self.writer(), self.release.get("pod", self.primary)["status"]["podIP"]
        self.release.kubectl(f"delete pod {self.primary}")
        pause = self.finish(writer, "the primary's pod is deleted")
        self.assertNotEqual(self.release.get("pod", self.primary)["status"]["podIP"], before)
        self.assertLessEqual(pause, PLANNED_PAUSE_MAX_S)

    def test_helm_upgrade_rolls_the_pods_and_applies_the_groups(self):
        writer = self.writer()
        settings = 'durability = "site"\nrto = "17s"'
        self.release.install(
            f"--set redis.config='appendonly yes\nmaxmemory 2gb',redis.settings='{settings}'"
        )
        pause = self.finish(writer, "helm upgrade")
        wait_for("the new setting", lambda: "17" in self.release.primacy("audit").stdout.partition("rto")[2])
        self.assertLessEqual(pause, PLANNED_PAUSE_MAX_S)

    def test_rolling_restart(self):
        writer = self.writer()
        self.release.kubectl("rollout restart statefulset/primacy")
        self.assertLessEqual(self.finish(writer, "a rolling restart"), PLANNED_PAUSE_MAX_S)

    def test_forced_deletion(self):
        writer = self.writer()
        self.release.kubectl(f"delete pod {self.primary} --force --grace-period 0")
        self.assertLessEqual(
            self.finish(writer, "the primary's pod is deleted by force"), UNPLANNED_PAUSE_MAX_S
        )

    def test_frozen_pod(self):
        def has_leader_moved_away():
            status = json.loads(self.release.primacy("status -o json").stdout)
            return status["leader"]["site"] != status["groups"][0]["primary"]["site"]

        # The leader leaves the site of the primary within seconds. Until then a freeze needs an election too.
        wait_for("the leader to move", has_leader_moved_away, 30)
        writer = self.writer()
        uid = self.release.get("pod", self.primary)["metadata"]["uid"]
        groups = Path("/sys/fs/cgroup/pids").glob(f"**/pod{uid}/*/cgroup.procs")
        pids = [int(pid) for group in groups for pid in group.read_text().split()]
        self.assertGreaterEqual(len(pids), 3)
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            writer.goes_on()
        finally:
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
        self.assertLessEqual(self.finish(writer, "the primary's pod is frozen"), UNPLANNED_PAUSE_MAX_S)

    def test_all_pods_at_once(self):
        writer = self.writer()
        self.release.kubectl("delete pod primacy-0 primacy-1 primacy-2")
        self.finish(writer, "all pods are deleted")

    def test_lost_volume(self):
        writer = self.writer()
        self.release.kubectl(f"delete pvc data-{self.primary} --wait=false")
        self.release.kubectl(f"delete pod {self.primary}")
        self.finish(writer, "the primary's volume is lost")
        self.assertIn("n100000", self.release.primacy("cluster status").stdout)

    def test_with_a_gigabyte_a_rolling_restart(self):
        client = redis.Redis(self.release.address(), 6379, password=self.release.password())
        for number in range(1000):
            wait_for("a write", lambda number=number: client.set(f"large-{number}", os.urandom(1_000_000)))
        self.release.whole()
        writer = self.writer()
        self.release.kubectl("rollout restart statefulset/primacy")
        self.finish(writer, "a rolling restart with 1 GB")
        self.assertEqual(client.exists(*(f"large-{number}" for number in range(1000))), 1000)


class ThreeClusters(unittest.TestCase):
    def test_three_releases_with_separate_addresses(self):
        sites = {site: Release(site) for site in ("east", "north", "west")}
        files = self.enterContext(tempfile.TemporaryDirectory())
        hosts = ",".join(f"{site}=primacy-site.{site}.svc.cluster.local" for site in sites)
        sh(
            f"tar -xf {package('primacy-*-linux-*.tar.gz')} bin && bin/primacy init --sites {hosts}",
            cwd=files,
        )
        for site, release in sites.items():
            sh(f"kubectl create namespace {site}")
            secrets = (f"{site}/certs", f"{site}/redis.password", "app.password")
            release.kubectl(
                "create secret generic sites " + " ".join(f"--from-file={files}/{f}" for f in secrets)
            )
            release.install(f"-f tests/deploy/values/three-clusters.yaml --set localSite={site}")
            self.addCleanup(release.remove)
        west = sites["west"]
        west.rolled_out()
        wait_for("a status without a remark", lambda: not west.whole()["notes"])
        writer = Writer([(west.address(), 6379)], west.password("sites"))
        self.addCleanup(writer.stops.set)
        sites["east"].kubectl("delete pod primacy-0 --force --grace-period 0")
        sites["east"].rolled_out()
        self.assertNotEqual(west.whole()["primary"]["site"], "east")
        self.assertLessEqual(writer.finish("one of three releases loses its pod"), UNPLANNED_PAUSE_MAX_S)


class OtherServers(unittest.TestCase):
    def test_the_chart_coordinates_servers_that_it_does_not_run(self):
        for port in (8001, 8002):

            class Handler(http.server.BaseHTTPRequestHandler):
                def do_GET(self):
                    self.send_response_only(200, str(self.server.server_port))
                    self.end_headers()

            server = http.server.ThreadingHTTPServer(("10.88.0.1", port), Handler)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
        release = Release("other")
        release.install("-f tests/deploy/values/external.yaml --wait")
        self.addCleanup(release.remove)
        url = f"http://{release.address()}:8400/"
        wait_for("the first endpoint", lambda: urllib.request.urlopen(url, timeout=2).reason == "8001")
        release.helm("test primacy")
        wait_for("the switchover", lambda: release.primacy("switchover model"))
        wait_for("the second endpoint", lambda: urllib.request.urlopen(url, timeout=2).reason == "8002")
