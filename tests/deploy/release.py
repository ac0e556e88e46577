"""A real Kubernetes with one node, and releases of the chart in it."""

import base64
import functools
import json
import os
import tempfile
import unittest
from pathlib import Path

from common import IMAGES, Writer, package, sh, wait_for, whole

CHART = package("primacy-*.tgz")
VALKEY = "--set redis.image.repository=localhost/valkey,redis.image.tag=test"
# Four releases and their hooks must fit into two cores.
VALKEY += ",resources.requests.cpu=50m,redis.resources.requests.cpu=50m"
PLANNED_PAUSE_MAX_S = 0.3
UNPLANNED_PAUSE_MAX_S = 5


def alone(test):
    """For a test with a tight bound, or one that would disturb other releases."""
    test.is_alone = True
    return test


@functools.cache
def start_kubernetes():
    os.environ["KUBECONFIG"] = "/var/lib/k8s/kubeconfig"
    if not Path(os.environ["KUBECONFIG"]).exists():
        sh("tests/deploy/kubernetes")
        for image in (package("primacy-*-image.tar"), IMAGES / "valkey.tar"):
            sh(f"ctr -n k8s.io images import {image}")


def add_volumes(count, storage_class="", mode="ReadWriteOnce"):
    """There is no provisioner."""
    for _ in range(count):
        path = Path(tempfile.mkdtemp(prefix="volume-", dir="/var/lib/k8s"))
        path.chmod(0o755)
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        spec = {
            "capacity": {"storage": "8Gi"},
            "accessModes": [mode],
            "storageClassName": storage_class,
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        volume = {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"generateName": "volume-"},
            "spec": spec,
        }
        sh("kubectl create -f -", input=json.dumps(volume))


class Release:
    def __init__(self, namespace, storage_class=""):
        self.namespace = namespace
        start_kubernetes()
        add_volumes(3, storage_class)

    def kubectl(self, words):
        return sh(f"nice kubectl -n {self.namespace} {words}")

    def helm(self, words):
        return sh(f"nice helm -n {self.namespace} {words}")

    def install(self, options=""):
        flags = f"--install --create-namespace --reset-values {VALKEY}"
        return self.helm(f"upgrade primacy {CHART} {flags} {options}")

    def remove(self):
        self.kubectl("delete statefulset,deployment --all")
        self.kubectl("delete pods --all --force")

    def get(self, kind, name):
        return json.loads(self.kubectl(f"get {kind} {name} -o json").stdout)

    def primacy(self, words):
        return self.kubectl(f"exec primacy-0 -c node -- primacy {words}")

    def address(self):
        return self.get("service", "primacy")["spec"]["clusterIP"]

    def password(self, secret="primacy", key="app.password"):
        return base64.b64decode(self.get("secret", secret)["data"][key]).decode().strip()

    def certificate(self):
        """The authority of gates and servers, and the stem of their certificate, as files."""
        files = Path(tempfile.mkdtemp(prefix="tls-", dir="/var/lib/k8s"))
        for name in ("ca.crt", "tls.crt", "tls.key"):
            (files / name).write_text(self.password("primacy-tls", name))
        return files / "ca.crt", files / "tls"

    def refusal(self, upgrade, options, hook="check-redis"):
        """The log of the hook that fails this installation or upgrade."""
        with unittest.TestCase().assertRaisesRegex(AssertionError, "pre-(install|upgrade)"):
            upgrade(options)
        return self.kubectl(f"logs primacy-{hook} --all-containers").stdout

    def pids(self, pod):
        uid = self.get("pod", pod)["metadata"]["uid"]
        groups = Path("/sys/fs/cgroup/pids").glob(f"**/pod{uid}/*/cgroup.procs")
        return [int(pid) for group in groups for pid in group.read_text().split()]

    def server_pid(self, pod):
        return next(pid for pid in self.pids(pod) if "-server" in Path(f"/proc/{pid}/comm").read_text())

    def replace_all_pods(self):
        """Given several pods, `kubectl delete` can wait for ever for one that was created again."""

        def uids():
            pods = self.get("pods", "-l statefulset.kubernetes.io/pod-name")["items"]
            return {pod["metadata"]["uid"] for pod in pods}

        before = uids()
        self.kubectl("delete pods -l statefulset.kubernetes.io/pod-name --wait=false")
        wait_for("new pods", lambda: len(uids() - before) == len(before), 180)

    def may_evict(self, pod):
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction?dryRun=All"
        done = sh(f"kubectl create --raw '{path}' -f -", check=False, input=eviction)
        assert done.returncode == 0 or "disruption budget" in done.stderr, done.stderr
        return done.returncode == 0

    def rolled_out(self):
        self.kubectl("rollout status statefulset/primacy --timeout 9m")

    def whole(self, **counts):
        self.kubectl("wait --for condition=Ready pod -l app.kubernetes.io/name=primacy --timeout 5m")
        return whole(self.primacy, **counts)


@functools.cache
def shared_release():
    release = Release("one")
    release.install("--wait")
    return release


class SharedRelease(unittest.TestCase):
    """Tests that take turns with one release. Each leaves it serving."""

    def setUp(self):
        self.release = shared_release()
        self.primary = f"primacy-{'abc'.index(self.release.whole()['primary']['site'])}"

    def writer(self):
        writer = Writer([(self.release.address(), 6379)], self.release.password())
        self.addCleanup(writer.stops.set)
        return writer

    def finish(self, writer, event):
        self.release.rolled_out()
        self.release.whole()
        return writer.finish(event)
